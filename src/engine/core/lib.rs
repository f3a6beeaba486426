//! The replicated state of Ringfence: what the cluster agrees on, as one synchronous value.
//!
//! Raft puts the same entries in the same order before every replica. This crate defines what they
//! mean. It is one type, [`State`], with two entry points: [`State::apply`] applies an entry and
//! returns the outcome, and [`State::read`] answers a query. Searches borrow through [`inspect`].
//! The crate uses no clock, file, network, randomness or thread, and nothing whose order differs
//! from process to process: the same entries give the same state, outcomes and running hash.
//!
//! The words:
//!
//! - A **revision** numbers a change of the keyspace. It only grows, and each holds each key at
//!   most once.
//! - A **session** is a client's proof of being alive. It ends by being closed, or when the state's
//!   clock, which entries' stamps move, reaches its deadline; then all keys that are bound to it
//!   are deleted in one revision.
//! - A **claim** is a key bound to a session, in the **queue** of a name. The oldest compatible
//!   claims of a queue are its **owners**. Locks, elections and semaphores are all this.
//! - A **token** is the revision that created a claim. Since revisions only grow, a later owner has
//!   the greater one.
//! - An **end** is the time at which a key without a session expires.
//! - A **node** is a key in the [`tree`], with a parent, counters and an ACL.
//! - A **refusal** says why a request may not be done. It is part of the reply, the same on every
//!   replica, and a refused request changes nothing.
//!
//! The path of one request: [`Command::check`] refuses commands that no state could accept, at the
//! member that received it, so that it never enters the log, and again in `apply`, since a log may
//! hold anything. `step` moves the clock and expires sessions. `admission` refuses requests
//! authorized by rules that have changed, or out of a connection's order. The session's `retry`
//! table says whether this is a retry: then the first answer is given again. A transaction is
//! planned, then done (`transaction`); a claim joins its queue (`claims`, `queues`); every change
//! of keys drafts the next revision in the `keyspace` and commits it. `step` gathers replies,
//! changes and grants for the [`Outcome`], and chains a canonical form of every effect onto the
//! hash (`hash`).
//!
//! The maps share structure: a clone of a state costs nothing, and a snapshot is written from one
//! while applying goes on (`snapshot`), to be read back with nothing taken on trust (`restore`).
//! Values that were replaced stand behind one type, the keyspace's `History`, which alone knows
//! whether they are still in memory ([`spill`]). Each file lists the invariants that it keeps at
//! its head; [`State::verify_invariants`] checks all of them.
//!
//! Read in this order: [`command`], [`outcome`], [`refusal`], [`query`], [`limits`]; `state`,
//! `step`, `admission`; `keyspace`, `transaction`, `range`; `sessions`, `retry`, `lifecycle`,
//! [`levels`], [`access`]; `queues`, `claims`; `ends`, [`tree`]; `snapshot`, `restore`, [`backup`],
//! [`spill`]. The scripts in `testscripts/` show the behaviour by example.

pub mod access;
mod admission;
mod answers;
pub mod backup;
mod check;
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
