//! Limits of what the service waits for, and of what waits for it. The state's limits are in
//! [`ringfence_core::limits`].

use std::time::Duration;

/// How many milliseconds a stream of watches pauses at most after events, if it has told all there
/// was: what comes meanwhile goes into one message. A message to each watcher costs the processors
/// as much as the write that it tells of, where dozens watch what changes a thousand times a
/// second; who watches what changes more rarely than this is told at once.
pub const WATCH_PAUSE_MS_MAX: u64 = 5;

/// Watches of a member that each add a millisecond to the pause. Fewer cost too little to wait for.
pub const WATCHES_PER_PAUSE_MS: u64 = 4;

/// How long writes may take of that. Then they are answered, before their connections are closed.
pub const WRITES_DRAIN_TIMEOUT: Duration = Duration::from_millis(1500);

/// How long another member may take to give its account of itself, when a client asks for the
/// cluster's status.
pub const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a change of the members may take when the leader is another member: a learner's first
/// snapshot is not waited for, so that this is a few rounds among the members.
pub const ADMIN_TIMEOUT: Duration = Duration::from_secs(10);

/// When to come again who was refused because too much waits, in milliseconds: some entries later.
pub const RETRY_AFTER_MS: u64 = 100;

/// Maximum number of reads that wait on one member: as many as writes, for the same reason.
pub const READS_WAITING_MAX: usize = 16_384;
