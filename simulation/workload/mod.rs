//! The workload of a world: real clients on their own machines, with every call recorded in the
//! history.
//!
//! Each kind of work has one file: locks, elections, sessions, keys, reads, watches. The seed
//! determines how much of each kind a world gets ([`Weights`]). The module `ended` classifies the
//! answers: a call counts as refused only if the client reports that the call certainly had no
//! effect.
//!
//! Code that reads the history must know these conventions:
//!
//! - All workers share the keys `k/…`. Writes to `f/<lock>` are fenced. The keys `s/<session>/…`
//!   are deleted when their session ends. Locks are named `l/…` and elections `e/…`. Their claims
//!   are keys as well.
//! - If the client opens a session by itself for a lock or a campaign, the history has session 0,
//!   unless the answer named the session.
//! - When a guard, latch or session is dropped, the client releases or closes it in the background.
//!   The history records the outcome of that call as unknown.
//! - The outcome of a cancelled or timed-out acquisition is unknown too: its claim was queued for a
//!   while, and may have been granted before it was withdrawn.
//! - A latch campaigns again by itself, so the exact time of a candidate's claim is unknown. The
//!   recorded call starts when the candidacy started, or at the candidate's previous leadership.
//!
//! The same workers run in the simulated world and against real processes. [`crate::testbed`]
//! defines the interface that both environments give to the workers.

pub mod draw;
pub mod weights;

#[cfg(madsim)]
mod commands;
#[cfg(madsim)]
pub mod coordination;
mod elections;
pub mod ended;
mod keys;
mod kind;
mod last;
mod liveness;
mod locks;
#[cfg(madsim)]
mod moments;
#[cfg(madsim)]
pub mod patterns;
#[cfg(madsim)]
mod plain;
mod reads;
#[cfg(madsim)]
pub mod redis;
mod register;
mod sessions;
mod start;
#[cfg(madsim)]
mod steady;
mod stop;
#[cfg(madsim)]
mod unshaken;
#[cfg(madsim)]
mod voters;
mod watches;
mod worker;
#[cfg(madsim)]
pub mod zookeeper;

pub use last::{final_read, whole_keyspace};
pub use liveness::{liveness, liveness_at};
pub use start::{Workers, start};
pub use stop::Stop;
pub use weights::{Commands, Sharing, Weights};
