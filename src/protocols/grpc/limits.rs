//! Limits of calls and watches on links, and of streams that carry many calls.

use std::time::Duration;

/// Maximum size of a pipeline message, which holds many small calls; large calls use gRPC. It is
/// small because a message of empty calls grows a hundredfold when it is decoded.
pub const PIPELINE_MESSAGE_BYTES_MAX: usize = 256 << 10;

/// How long a client may be silent on a link for calls. Clients ping every three seconds.
pub const LINK_SILENCE_MAX: Duration = Duration::from_secs(20);

/// How long data on a link may stay unread by the client. A client that has stopped reading its
/// watches resumes them on a new link when it reads again.
pub const LINK_UNREAD_MAX: Duration = Duration::from_secs(60);

/// The limit for unread bytes in the socket buffers of a watch link. Without it, each unread watch
/// would take several MiB.
pub const LINK_UNREAD_BYTES: usize = 256 << 10;
