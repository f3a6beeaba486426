//! The settings that etcd's and ZooKeeper's clients share.

use std::time::Duration;

/// The number of clients that write. The same number of clients each take a lock of their own.
pub const CLIENTS: usize = 8;
/// The pause between a client's calls, so that the CPU isn't the bottleneck.
pub const PAUSE: Duration = Duration::from_millis(5);
/// The TTL of sessions and leases, which is longer than any failover.
pub const TTL: Duration = Duration::from_secs(30);
/// The TTL of a holder that dies. etcd grants no shorter lease by default.
pub const HOLDER_TTL: Duration = Duration::from_secs(2);
/// The timeout after which a call is retried. A call to a lost leader can wait for seconds,
/// so with a timeout above etcd's shortest election, the benchmark would measure this timeout.
pub const CALL_TIMEOUT: Duration = Duration::from_millis(50);
/// The timeout of a plain writer, which outwaits etcd's own timeout of 7 s.
pub const PLAIN_TIMEOUT: Duration = Duration::from_secs(10);
/// The prefix of the written and watched keys.
pub const KEYS: &str = "failover/";
