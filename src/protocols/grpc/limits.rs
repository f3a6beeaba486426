//! Limits of calls and watches on links, and of streams that carry many calls.

use std::time::Duration;

/// Bytes of one message of a pipeline, which holds many small calls: large ones go by themselves.
/// Small, since a message of nothing but empty calls takes a hundred times its bytes when it is
/// read.
pub const PIPELINE_MESSAGE_BYTES_MAX: usize = 256 << 10;

/// How long a client may say nothing on a link for its calls. It asks every three seconds whether
/// anybody is there.
pub const LINK_SILENCE_MAX: Duration = Duration::from_secs(20);

/// How long the bytes to a client on a link may wait to be taken: it may have stopped to read its
/// watches, and goes on elsewhere when it reads.
pub const LINK_UNREAD_MAX: Duration = Duration::from_secs(60);

/// Bytes on their way to a client on a link for watches, which its system and this one keep.
/// Without this it would be some mebibytes for each watch that isn't read.
pub const LINK_UNREAD_BYTES: usize = 256 << 10;
