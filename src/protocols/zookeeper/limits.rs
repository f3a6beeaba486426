//! The limits of a connection, and of all connections of a member.

use std::{sync::LazyLock, time::Duration};

use ringfence_core::{levels::LEVEL_NEWEST, limits};
use ringfence_machine::memory;
use ringfence_zookeeper_wire::{ACL_ENTRIES_KEPT, MULTI_OPS_KEPT};

/// How long the server waits for a client's first message, and for the client to read the last
/// answer. Healthy clients need far less time.
pub const GREETING_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum bytes of a client's first message, which normally has 45 bytes. A longer message closes
/// the connection.
pub const GREETING_BYTES_MAX: usize = 1024;
/// A member that can't reach a majority for this long counts as read-only. A normal election takes
/// less time.
pub const READ_ONLY_AFTER: Duration = Duration::from_secs(2);

/// The default of `zookeeper_request_bytes_max`. It equals the default of ZooKeeper's
/// `jute.maxbuffer`.
pub const REQUEST_BYTES_DEFAULT: u64 = 0xf_ffff;
/// The maximum of `zookeeper_request_bytes_max`. A request is one log entry, which must replicate
/// well within an election timeout.
pub const REQUEST_BYTES_MAX: u64 = 4 << 20;
/// A request may exceed `zookeeper_request_bytes_max` by this many bytes, to allow for the path and
/// the ACL beside its data.
pub const REQUEST_BYTES_EXTRA: usize = 1024;

// The decoder truncates longer lists, so a truncated list must still be over its limit.
const _: () = assert!(ACL_ENTRIES_KEPT > limits::ACL_ENTRIES_MAX);
const _: () = assert!(MULTI_OPS_KEPT > limits::at(LEVEL_NEWEST).tree_ops_max);

/// Maximum number of unanswered requests on a connection. At this limit the server stops reading
/// from the socket.
pub const QUEUE_REQUESTS_MAX: usize = 512;
/// Maximum memory of a connection's unanswered requests. This is enough for one group of writes in
/// flight, plus the next group.
pub const QUEUE_BYTES_MAX: usize = 2 * GROUP_BYTES_MAX;
/// Maximum number of writes in a group. The state keeps only this many replies per session for
/// retries.
pub const GROUP_REQUESTS_MAX: usize = ringfence_core::limits::RETRY_REPLIES_MAX;
/// Once a group has this many bytes, no further write is added to it, so that log entries stay
/// small.
pub const GROUP_BYTES_MAX: usize = 512 << 10;
/// With this many unsent bytes, the server answers no further request until the client reads.
pub const OUTPUT_BYTES_MAX: usize = 64 << 10;
/// Maximum bytes of a connection's unsent events, enough for about 100 000 events. Beyond this
/// limit the server closes the connection.
pub const EVENT_BYTES_MAX: usize = 16 << 20;
/// The bytes that every connection may buffer, regardless of the other connections.
pub const BUFFER_BYTES_FREE: usize = 32 << 10;
/// The size in bytes of a pool that all connections share for buffering beyond their own
/// `BUFFER_BYTES_FREE`. When the pool is used up, a connection whose buffers grow is closed.
pub const BUFFER_BYTES_SHARED: usize = 256 << 20;

/// Approximate memory of a watch, without its path.
pub const WATCH_BYTES: usize = 256;
/// Maximum memory of a connection's watches, enough for about 400 000 watches. A request for more
/// watches fails with the error code -1 (system error).
pub const WATCH_BYTES_EACH: usize = 128 << 20;
/// Maximum memory of the watches of all connections.
pub static WATCH_BYTES_SHARED: LazyLock<usize> = LazyLock::new(|| watch_bytes_shared(memory::limit()));

/// Allows a quarter of the member's memory. From 1 GiB on, it allows at least four full
/// connections, which would end a smaller member. Watches that share their paths take only a third
/// of what they count.
fn watch_bytes_shared(memory: Option<u64>) -> usize {
    let quarter = memory.and_then(|bytes| usize::try_from(bytes / 4).ok());
    let connections = if memory.is_some_and(|bytes| bytes < 1 << 30) { 1 } else { 4 };
    quarter.unwrap_or_default().max(connections * WATCH_BYTES_EACH)
}

/// Maximum bytes of data and names in the reply to a `multiRead`. Further parts fail with the error
/// code -1 (system error). Without a limit, a short request could ask for gigabytes.
pub const MULTI_READ_BYTES_MAX: usize = 16 << 20;
/// A read that visits this many nodes runs on a blocking thread, since it would delay other
/// connections.
pub const NODES_MANY: u64 = 2000;
/// Maximum bytes of a user name in credentials. The name is limited because every write carries it.
/// A longer name fails with the error code -115 (authentication failed).
pub const USER_BYTES_MAX: usize = 256;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_on_watches_grows_with_the_memory() {
        let limits = [None, Some(512 << 20), Some(1 << 30), Some(16 << 30)].map(watch_bytes_shared);
        assert_eq!(limits, [512 << 20, 128 << 20, 512 << 20, 4 << 30]);
    }
}
