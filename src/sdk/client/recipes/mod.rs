//! Coordination recipes, which are built on claims and sessions.
//!
//! - Locks: a [`Lock`] holds a `request`, which the `claimant` turns into a [`LockGuard`].
//! - Runs that succeed once in a fleet: [`Once`], under a lock.
//! - Elections: a [`LeaderLatch`] is a candidate, and an [`Election`] observes the leader.
//!
//! A lock and a latch both claim a name, wait in its `queue`, and have to notice a `revocation`.

mod claimant;
mod election;
mod guard;
mod latch;
mod lock;
mod observable;
mod once;
mod proclaim;
mod queue;
mod request;
mod revocation;
mod successor;

pub use election::{Election, Observer};
pub use guard::LockGuard;
pub use latch::{LatchBuilder, LatchChanges, LatchState, LeaderLatch};
pub use lock::{Lock, PendingLock};
pub use once::{FinishedRun, Once, OnceRun, OnceTurn};
