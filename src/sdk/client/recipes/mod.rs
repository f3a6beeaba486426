//! Coordination recipes, which are built on claims and sessions.
//!
//! - Locks: a [`Lock`] holds a `request`, which the `claimant` turns into a [`LockGuard`].
//! - Jobs that must succeed only once across a fleet: [`Once`], which uses a lock.
//! - Elections: a [`LeaderLatch`] is a candidate, and an [`Election`] observes the leader.
//!
//! Locks and latches share two modules: `queue` waits until a claim is granted, and `revocation`
//! notices when a claim is taken away.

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
