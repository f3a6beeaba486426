//! The service layer that all protocols share. It depends neither on a protocol nor on a consensus
//! implementation.
//!
//! **Terms.** The *replica* is this member's copy of the state. A *refusal* is the state machine's
//! rejection of a request, and is the same on every member. An *error* is a failure on this member
//! alone, and says whether the request may have been applied.
//!
//! **Rooms.** Each folder imports only from the folders below it. All share the files beside this
//! one, such as [`member`], which holds the parts that serve every caller.
//!
//! | Room | Job |
//! |---|---|
//! | `observe` | Shows operators the cluster's timeline, lost locks, past keys and load |
//! | `cluster` | Reports members' statuses and readiness, and raises the feature level |
//! | [`streams`] | Serves long-lived calls: watches, observers and claims held by a connection |
//! | `locks` | Claims a name, and waits for the grant |
//! | `calls` | Defines [`Service`], and runs the steps of a caller's reads and writes |
//! | `access` | Identifies a caller, checks its rights and quotas, and audits it |
//! | [`watch`] | Delivers applied changes to watches and lock waiters |
//! | [`reader`] | Waits until the replica is fresh enough for a read |
//! | [`proposer`] | Carries a write from any member to the leader's log |
//! | [`limits`] | Bounds time, queues and memory |
//! | `telemetry` | Traces and logs requests, counts each caller's load, and times jobs' successes |
//!
//! **A write.** A protocol gives a command to [`Service::write`], and the proposer puts the command
//! into a batch. A follower forwards the batch to the leader. The leader stamps the batch with the
//! state's clock and proposes it to [consensus](ringfence_consensus). The resulting changes go to
//! the watch hub, which wakes watches and lock waiters.
//!
//! **A read.** The reader waits until the replica is fresh enough, and the replica answers.
//!
//! **Callers.** The server holds [`Callers`], from which it creates one [`Service`] per caller for
//! the protocols.
//!
//! **Invariants.** A write is resent only if it certainly wasn't applied, or if it is idempotent.
//! An answer's header has the revision of the state that the answer was read from.

mod access;
mod calls;
mod cluster;
mod ended;
pub mod errors;
#[cfg(test)]
mod fake;
pub mod forwarded;
pub mod limits;
mod locks;
pub mod member;
mod observe;
pub mod proposer;
pub mod reader;
pub mod streams;
mod telemetry;
pub mod watch;

pub use access::audit::AuditLog;
pub use access::issuer::JwtSettings;
pub use calls::backups::BackupRecord;
pub use calls::callers::Callers;
pub use calls::closing::Statement;
pub use calls::fresh_clock::FreshClock;
pub use calls::reply_room::ReplyRoom;
pub use calls::service::{Freshness, Service};
pub use calls::users::Standing;
pub use calls::write_effect::Underway;
pub use calls::write_path::{InOrder, RETRY_AFTER_RESTORE_MS};
pub use errors::ServiceError;
pub use locks::{Claims, HoldCall, HoldState, Until};
pub use member::{Header, Leaving, Member};
pub use observe::{description::Described, key_history, lock_history, lock_keys, needle::Needle, password_uses, top};
pub use proposer::{Interest, Patience};
/// Exported for protocols that have their own metrics.
pub use ringfence_metrics as metrics;
pub use telemetry::callers::{Meter, OpenWatch};
pub use telemetry::monitors::{MonitoredJob, Monitors};

// The modules that the protocols and the server import.
pub use access::{audit, authorization, identity, issuer, quotas};
pub use calls::{large, service, writes};
pub use cluster::{alarms, levels, members, readiness, status};
pub use limits::{history_files, state_bound};
pub use observe::{caller_view, hold_times, longest_waits, timeline};
pub use telemetry::trace;
