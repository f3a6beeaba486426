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
//! - A **node** is a key in the [`tree`], with a parent, counters and an ACL.
//! - A **refusal** says why a request was rejected. Every replica returns the same refusal, and a
//!   refused request changes nothing.
//!
//! A request goes through these steps:
//!
//! 1. [`Command::check`] refuses commands that no state could accept. The receiving member runs
//!    this check to keep such commands out of the log. `apply` repeats the check, since a log may
//!    contain anything.
//! 2. `step` advances the clock, and `expiry` ends the sessions and keys that are due.
//! 3. `admission` refuses a request if the access rules have changed since it was authorized, or if
//!    it arrives out of order on its connection. If the session's `retry` table shows that the
//!    request has already run, the original reply is returned.
//! 4. A transaction is planned, then executed (`transaction`). A claim joins its queue (`claims`,
//!    `queues`). Every change to keys creates the next revision in the `keyspace`.
//! 5. `step` collects replies, changes and grants for the [`Outcome`], and adds every effect to the
//!    running hash (`hash`).
//!
//! The maps are persistent data structures, so cloning a state is cheap. A snapshot is written from
//! a clone while further entries are applied (`snapshot`). A snapshot is fully validated when it is
//! read back (`restore`). Replaced values may be moved from memory to files ([`spill`]), which only
//! the keyspace's `History` knows about. Each file lists its invariants at the top, and
//! [`State::verify_invariants`] checks every invariant.
//!
//! Read in this order: [`command`], [`outcome`], [`refusal`], [`query`], [`limits`]; `state`,
//! `apply`, `step`, `admission`; `keyspace`, `transaction`, `range`; `sessions`, `retry`,
//! `lifecycle`, `expiry`, [`levels`], [`access`]; `queues`, `claims`, [`calls`], `withdrawal`;
//! `ends`, [`tree`]; `snapshot`, `restore`, [`backup`], [`spill`]. The scripts in `testscripts/`
//! show the behaviour by example.

pub mod access;
mod admission;
mod answers;
mod apply;
pub mod backup;
pub mod calls;
mod check;
mod check_command;
mod claim_keys;
mod claims;
pub mod command;
mod ends;
mod expiry;
mod export;
mod hash;
mod ids;
pub mod inspect;
mod keyspace;
pub mod levels;
mod lifecycle;
pub mod limits;
#[cfg(madsim)]
mod mistakes;
pub mod outcome;
pub mod query;
mod queues;
mod range;
pub mod refusal;
mod restore;
mod retry;
mod selection;
mod sessions;
pub mod snapshot;
mod span;
pub mod spill;
pub mod state;
mod step;
mod transaction;
pub mod tree;
mod verify;
mod version;
mod withdrawal;

pub use access::Caller;
pub use command::*;
pub use export::KeysByRevision;
pub use outcome::*;
pub use refusal::Refusal;
pub use state::State;
pub use version::KeyVersion;
