//! The workload of a world: real clients on their own machines, with every call recorded in the
//! history.
//!
//! Each kind of work has one file: locks, elections, sessions, keys, reads, watches. The seed
//! determines the amount of each ([`Weights`]). `ended` classifies the answers: a call counts as
//! refused only if the client reports that it certainly had no effect.
//!
//! Code that reads the history must know these conventions:
//!
//! - All workers share the keys `k/…`. Writes to `f/<lock>` are fenced. Keys `s/<session>/…` are
//!   bound to their session and end with it. Locks are `l/…` and elections are `e/…`; their claims
//!   are keys as well.
//! - The client draws a claim's suffix, so the suffix is unknown and empty in the history. The
//!   session is also unknown (0) if the client opens one for the lock or the candidacy, unless the
//!   answer named it.
//! - The client releases or closes a dropped guard, latch or session in the background. The history
//!   records that call as unknown. The same applies to an acquisition that was cancelled or timed
//!   out: it was queued for a while, may have been granted, and is withdrawn.
//! - The time of a candidate's claim counts from the start of its candidacy, or from its previous
//!   leadership, because a latch campaigns again by itself.
//!
//! The same workers run in the simulated world and against real processes. [`crate::testbed`]
//! defines the interface that they need from either.

pub mod draw;
pub mod weights;

#[cfg(madsim)]
mod commands;
#[cfg(madsim)]
pub mod coordination;
mod elections;
pub mod ended;
mod keys;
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
mod stop;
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
