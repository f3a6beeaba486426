//! Limits for the links that carry calls and watches, and for pipeline streams.

use std::time::Duration;

/// Maximum size of a pipeline message, which holds many small calls. Large calls use plain gRPC
/// instead. The limit is low because a stream keeps a decoded message until its last call has
/// started.
pub const PIPELINE_MESSAGE_BYTES_MAX: usize = 256 << 10;

/// How long a client may send nothing on a link that carries calls. Clients ping every three
/// seconds.
pub const LINK_SILENCE_MAX: Duration = Duration::from_secs(20);

/// How long data on a link may stay unread by the client. A client that has stopped reading its
/// watches resumes them on a new link when it reads again.
pub const LINK_UNREAD_MAX: Duration = Duration::from_secs(60);

/// The limit for unread bytes in the socket buffers of a watch link. Without the limit, each watch
/// whose client doesn't read would take several MiB.
pub const LINK_UNREAD_BYTES: usize = 256 << 10;
