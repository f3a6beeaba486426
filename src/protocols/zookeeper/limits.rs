//! The limits of a connection, and of all connections of a member.

use std::time::Duration;

/// Time for a client's first message, and for reading the last answer. Clients need no longer.
pub const GREETING_TIMEOUT: Duration = Duration::from_secs(10);
/// Bytes of the first message, which normally has 45. A longer one closes the connection.
pub const GREETING_BYTES_MAX: usize = 1024;
/// A member that reaches no majority for this long is read-only. Elections take less.
pub const READ_ONLY_AFTER: Duration = Duration::from_secs(2);

/// The default of `zookeeper_request_bytes_max`, which is that of ZooKeeper's `jute.maxbuffer`.
pub const REQUEST_BYTES_DEFAULT: u64 = 0xf_ffff;
/// The maximum of `zookeeper_request_bytes_max`. A request is one log entry, which must replicate
/// well within an election timeout.
pub const REQUEST_BYTES_MAX: u64 = 4 << 20;
/// A request may be this much longer than the setting, for the path and the ACL beside its data.
pub const REQUEST_BYTES_EXTRA: usize = 1024;

/// Unanswered requests of a connection. Beyond it the server stops reading from the socket.
pub const QUEUE_REQUESTS_MAX: usize = 512;
/// Maximum bytes of a connection's unanswered requests: one group in flight, and the next one.
pub const QUEUE_BYTES_MAX: usize = 2 * GROUP_BYTES_MAX;
/// Writes in a group: the state remembers this many answers for a retry.
pub const GROUP_REQUESTS_MAX: usize = ringfence_core::limits::RETRY_REPLIES_MAX;
/// A group with this many bytes takes no further write, so that log entries stay small.
pub const GROUP_BYTES_MAX: usize = 512 << 10;
/// With this many unsent bytes, the server answers no further request until the client reads.
pub const OUTPUT_BYTES_MAX: usize = 64 << 10;
/// Unsent events of a connection, about 100 000. Beyond it the server closes the connection.
pub const EVENT_BYTES_MAX: usize = 16 << 20;
/// Every connection may buffer this many bytes, whatever the others do.
pub const BUFFER_BYTES_FREE: usize = 32 << 10;
/// All connections together may buffer this many more. Beyond it, one that grows is closed.
pub const BUFFER_BYTES_SHARED: usize = 256 << 20;

/// Approximate memory of a watch, without its path.
pub const WATCH_BYTES: usize = 256;
/// Maximum memory of a connection's watches, enough for about 400 000. A request for more fails
/// with -1.
pub const WATCH_BYTES_EACH: usize = 128 << 20;
/// Maximum memory of the watches of all connections.
pub const WATCH_BYTES_SHARED: usize = 4 * WATCH_BYTES_EACH;

/// Data and names in the reply to a `multiRead`. Further parts fail with -1. Without a limit, a
/// short request could ask for gigabytes.
pub const MULTI_READ_BYTES_MAX: usize = 16 << 20;
/// A read of more nodes runs on a blocking thread, since it would delay other connections.
pub const NODES_MANY: u64 = 2000;
/// Bytes of a user's name in credentials, which every write carries. More fail with -115.
pub const USER_BYTES_MAX: usize = 256;
