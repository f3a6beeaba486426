//! The service's timeouts and queue limits. The state's limits are in [`ringfence_core::limits`].

pub(crate) mod budget;
#[cfg(test)]
mod budget_tests;
pub mod history_files;
pub(crate) mod largest_prefix;
pub(crate) mod pace;
pub(crate) mod patience;
pub mod state_bound;

use std::time::Duration;

/// The longest time that a watch stream pauses after sending its events, in milliseconds. Events
/// that arrive during the pause share one message. That saves CPU: with dozens of watchers and a
/// thousand changes a second, sending a message to each watcher costs as much as the write itself.
/// Changes that are further apart than the pause are sent at once.
pub const WATCH_PAUSE_MS_MAX: u64 = 5;

/// A watch stream's pause grows by one millisecond per this many watches on the member. With fewer
/// watches there is no pause, since their messages cost little. A pause saves nothing unless it
/// outlasts the time between two entries, and it then delays most events.
pub const WATCHES_PER_PAUSE_MS: u64 = 16;

/// How long a stopping server waits for writes in flight. After that time, the server answers the
/// remaining writes with "outcome unknown", and then closes the connections.
pub const WRITES_DRAIN_TIMEOUT: Duration = Duration::from_millis(1500);

/// How long to wait for each other member's status, when a client asks for the cluster's status.
pub const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

/// The timeout for a membership change that is forwarded to the leader. The change takes only a few
/// round trips, because it doesn't wait for a learner's first snapshot.
pub const ADMIN_TIMEOUT: Duration = Duration::from_secs(10);

/// The retry delay suggested to a client that was refused for overload, in milliseconds. That is
/// long enough to commit a few log entries.
pub const RETRY_AFTER_MS: u64 = 100;

/// Maximum number of reads that may wait on one member. Further reads are refused. Like the write
/// queue's limit, this allows more than ten thousand clients to have one request each.
pub const READS_WAITING_MAX: usize = 16_384;
