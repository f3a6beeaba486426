//! The service layer that all protocols share. It depends neither on a protocol nor on a consensus
//! implementation.
//!
//! **Terms.** The *replica* is this member's copy of the state. A *refusal* is the state machine's
//! rejection of a request, and is the same on every member. An *error* is a failure on this member
//! alone, and says whether the request may have been applied.
//!
//! **Layers.** Each layer in this list imports only from the layers after it.
//!
//! - [`streams`], `access` and [`members`] serve one caller's requests about watches, held locks,
//!   users and members.
//! - `attached` serves renewals and reads for sessions that belong to a connection.
//! - `access`, `session_pool` and `fresh_clock` give the Redis protocol its logins, request
//!   ids and current time.
//! - `write_path` runs the steps of every write: count → check → admit → propose → retry → audit.
//! - [`service`] defines the calls that a caller can make, and runs the steps of a read.
//! - [`authorization`], [`quotas`], [`audit`], `identity` and `waiting` each implement one step of
//!   a request.
//! - [`member`] holds the components that all callers share.
//! - [`proposer`], [`reader`] and [`watch`] implement the write, read and watch paths.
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
//!
//! [`levels`], [`spilling`] and [`state_bound`] run in the background. So does `history`, which
//! operators read through the `visible` module.

mod access;
pub mod account;
pub mod alarms;
mod attached;
pub mod audit;
pub mod authorization;
pub mod errors;
pub mod forwarded;
mod fresh_clock;
pub mod headers;
#[cfg(not(madsim))]
pub mod history;
pub mod holding;
#[cfg(not(madsim))]
pub mod identity;
pub mod issuer;
#[cfg(not(madsim))]
mod keyset;
pub mod large;
#[cfg(test)]
mod level_tests;
pub mod levels;
pub mod limits;
pub mod longest_waits;
pub mod member;
pub mod members;
mod memory;
#[cfg(madsim)]
mod mistakes;
mod pace;
pub mod proposer;
pub mod quotas;
#[cfg(not(madsim))]
mod reachability;
pub mod reader;
pub mod readiness;
pub mod rescue;
pub mod service;
mod session_pool;
#[cfg(not(madsim))]
mod slow;
pub mod spilling;
pub mod state_bound;
pub mod streams;
pub mod trace;
pub mod underway;
pub mod upkeep;
mod usage;
#[cfg(not(madsim))]
pub mod visible;
mod waiting;
#[cfg(test)]
mod waiting_tests;
pub mod watch;
mod withdrawals;
mod write_path;
pub mod writes;

pub use access::Standing;
pub use audit::AuditLog;
pub use errors::ServiceError;
pub use fresh_clock::FreshClock;
pub use headers::{Header, Headers};
pub use issuer::JwtSettings;
pub use member::{Leaving, Member};
pub use proposer::Interest;
/// Exported for protocols that have their own metrics.
pub use ringfence_metrics as metrics;
pub use service::{Callers, Freshness, Service};
pub use session_pool::SessionPool;
pub use underway::Underway;
pub use waiting::Until;
pub use write_path::InOrder;

// Aliases for the modules' former names, which released programs import.
#[doc(hidden)]
pub use {authorization as gate, quotas as bounds};
