//! Ringfence's replicated state machine: everything that the cluster agrees on, as one value.
//!
//! Raft delivers the same entries in the same order to every replica. This crate defines what they
//! mean. Its main type, [`State`], has two entry points: [`State::apply`] applies an entry and
//! returns the outcome, and [`State::read`] answers a query. Large scans use the borrowed views in
//! [`inspect`]. The crate uses no clock, file, network, randomness or thread, and nothing whose
//! order differs from process to process: the same entries give the same state, outcomes and
//! running hash.
//!
//! Terms:
//!
//! - A **revision** numbers a change of the keyspace. Revisions only grow, and each changes a key
//!   at most once.
//! - A **session** is a client's lease. It ends when it is closed, or when the state's clock, which
//!   follows the entries' timestamps, reaches its deadline. All keys bound to it are then deleted
//!   in one revision.
//! - A **claim** is a key bound to a session, in the **queue** of a name. The oldest compatible
//!   claims of a queue are its **owners**. Locks, elections and semaphores are all built from
//!   claims.
//! - A **token** is the revision that created a claim. Since revisions only grow, a later owner has
//!   the greater one.
//! - An **end** is the time at which a key without a session expires.
//! - A **node** is a key in the [`tree`], with a parent, counters and an ACL.
//! - A **refusal** says why a request was rejected. It is part of the reply, the same on every
//!   replica, and a refused request changes nothing.
//!
//! The path of one request:
//!
//! 1. [`Command::check`] refuses commands that no state could accept. The receiving member calls it
//!    to keep them out of the log, and `apply` calls it again, since a log may hold anything.
//! 2. `step` advances the clock and expires sessions.
//! 3. `admission` refuses requests authorized by rules that have since changed, or out of their
//!    connection's order. If the session's `retry` table shows a retry, the first reply is
//!    returned.
//! 4. A transaction is planned, then executed (`transaction`). A claim joins its queue (`claims`,
//!    `queues`). Every change of keys drafts and commits the next revision in the `keyspace`.
//! 5. `step` collects replies, changes and grants for the [`Outcome`], and adds every effect to the
//!    running hash (`hash`).
//!
//! The maps are persistent, so cloning a state is cheap. A snapshot is written from a clone while
//! applying goes on (`snapshot`), and is fully validated when it is read back (`restore`). Only the
//! keyspace's `History` knows whether replaced values are still in memory ([`spill`]). Each file
//! lists its invariants at the top, and [`State::verify_invariants`] checks all of them.
//!
//! Read in this order: [`command`], [`outcome`], [`refusal`], [`query`], [`limits`]; `state`,
//! `apply`, `step`, `admission`; `keyspace`, `transaction`, `range`; `sessions`, `retry`,
//! `lifecycle`, [`levels`], [`access`]; `queues`, `claims`; `ends`, [`tree`]; `snapshot`,
//! `restore`, [`backup`], [`spill`]. The scripts in `testscripts/` show the behaviour by example.

pub mod access;
mod admission;
mod answers;
mod apply;
pub mod backup;
mod check;
mod check_command;
mod claim_keys;
mod claims;
pub mod command;
mod ends;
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

pub use access::Caller;
pub use command::*;
pub use export::KeysByRevision;
pub use outcome::*;
pub use refusal::Refusal;
pub use state::State;
pub use version::KeyVersion;
