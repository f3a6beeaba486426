//! Ringfence's replicated state machine: everything that the cluster agrees on, as one value.
//!
//! Raft delivers the same entries in the same order to every replica. This crate defines what the
//! entries mean. Its main type is [`State`]: [`State::apply`] applies an entry and returns the
//! outcome, and [`State::read`] answers a query. Large scans use the borrowed views in [`inspect`].
//!
//! The crate is deterministic: the same entries give the same state, outcomes and running hash. It
//! uses no clock, file, network, randomness or thread, and no collection whose iteration order
//! differs between processes.
//!
//! Terms:
//!
//! - A **revision** is the number of a change to the keyspace. Revisions only grow, and a revision
//!   changes each key at most once.
//! - A **session** is a client's lease. A session ends when it is closed, or when the state's clock
//!   reaches the session's deadline. The keys bound to the session are then deleted in one
//!   revision. The state's clock follows the entries' timestamps.
//! - A **claim** is a key that is bound to a session and has a position in the **queue** for a
//!   name. The oldest compatible claims in a queue are its **owners**. Locks, elections and
//!   semaphores are all built from claims.
//! - A **token** is the revision that created a claim. Since revisions only grow, a later owner has
//!   a greater token.
//! - An **end** is the expiry time of a key that has no session.
//! - An **author** is the client that wrote a version, or the reason why the cluster did.
//! - A **node** is a key in the [`tree`], with a parent, counters and an ACL.
//! - A **refusal** says why a request was rejected. Every replica returns the same refusal, and a
//!   refused request changes nothing.
//!
//! A request goes through these steps:
//!
//! 1. [`Command::check`] refuses commands that no state could accept. The receiving member runs
//!    this check to keep such commands out of the log. `apply` repeats the check, since a log may
//!    contain anything.
//! 2. `step` advances the clock, and `sessions/expiry` ends the sessions and keys that are due.
//! 3. `preconditions` refuses a request if the access rules have changed since it was authorized,
//!    or if it arrives out of order on its connection. If `sessions/retry` shows that the request
//!    has already run, the original reply is returned.
//! 4. `apply` passes the command to its room. Every change to keys creates the next revision.
//! 5. `step` collects replies, changes and grants for the [`Outcome`], and adds every effect to the
//!    running hash (`hash`).
//!
//! Each folder is a *room*, and imports only from the rooms below it. All share the files beside
//! this one, such as [`command`], [`outcome`], [`query`] and [`limits`]: read those first.
//!
//! | Room | Job |
//! |---|---|
//! | [`snapshot`] | Writes the state as records, and validates and restores them |
//! | `transaction` | Plans a transaction, then runs it in one revision |
//! | `reads` | Answers queries |
//! | [`access`] | Keeps users, roles and their rules |
//! | [`tree`] | Keeps the nodes of hierarchical protocols |
//! | `claims` | Queues claims, and grants them |
//! | `sessions` | Opens, renews and ends sessions |
//! | `keyspace` | Keeps the versions of each key, in memory and in files |
//!
//! The maps are persistent data structures, so cloning a state is cheap. A snapshot is written from
//! a clone while further entries are applied. Each file lists its invariants at the top, and
//! [`State::verify_invariants`] checks them all. The scripts in `testscripts/` show the behaviour
//! by example.

pub mod access;
mod apply;
mod author;
mod check;
mod check_command;
mod claims;
pub mod command;
mod hash;
mod ids;
mod keyspace;
pub mod levels;
pub mod limits;
#[cfg(madsim)]
mod mistakes;
pub mod outcome;
mod preconditions;
pub mod query;
mod reads;
pub mod refusal;
mod sessions;
pub mod snapshot;
pub mod state;
mod step;
mod transaction;
pub mod tree;

pub use access::Caller;
pub use author::{Author, Writer};
pub use claims::calls;
pub use claims::remark::Remark;
pub use command::*;
pub use keyspace::spill;
pub use keyspace::version::KeyVersion;
pub use outcome::*;
pub use reads::{inspect, past};
pub use refusal::Refusal;
pub use sessions::holders::{Holders, KEY_HOLDER_TTL_MS_MAX};
pub use sessions::owners::{OwnedSessions, RECORD_SESSION};
pub use snapshot::backup;
pub use snapshot::export::KeysByRevision;
pub use state::State;
