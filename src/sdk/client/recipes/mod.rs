//! Coordination recipes, which are built on claims and sessions.
//!
//! - Locks: a [`Lock`] holds a `request`, which the `claimant` turns into a [`LockGuard`], after a
//!   wait in the `queue`. `held` has all that follows the grant.
//! - Jobs that must succeed only once across a fleet: [`Once`], which uses a lock.
//! - Elections, in `leading`. Each term is one hold of a lock.

mod claimant;
mod held;
mod leading;
mod lock;
mod observable;
mod once;
mod queue;
mod request;

pub use held::{FencedKv, HeldLock, JobEnd, LOSS_LOG_TARGET, LockGuard};
pub use leading::{
    CampaignChanges, CampaignError, CampaignState, CampaignStatus, Candidate, Election, Joining, LatchBuilder,
    LatchChanges, LatchState, LeaderLatch, Observer, Pace, Term, TermEnd, WorkError,
};
pub use lock::{Lock, PendingLock};
pub use once::{FinishedRun, Once, OnceRun, OnceTurn, Period};
