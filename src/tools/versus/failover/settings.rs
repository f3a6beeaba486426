//! The settings that etcd's and ZooKeeper's clients share.

use std::time::Duration;

/// The number of clients that write. The same number of clients each take a lock of their own.
pub const CLIENTS: usize = 8;
/// The pause between a client's calls, so that the CPU isn't the bottleneck.
pub const PAUSE: Duration = Duration::from_millis(5);
/// The TTL of sessions and leases, which is longer than any failover.
pub const TTL: Duration = Duration::from_secs(30);
/// The timeout after which a call is retried. It is short, because a call to a dead leader could
/// otherwise wait for seconds.
pub const CALL_TIMEOUT: Duration = Duration::from_millis(300);
/// The prefix of the written and watched keys.
pub const KEYS: &str = "failover/";
