//! Elections. A [`Candidate`] runs the leader's work, a [`LeaderLatch`] only campaigns, and an
//! [`Election`] observes. Both kinds of candidate get each [`Term`] from `joining`.

mod candidate;
mod election;
mod failures;
mod joining;
mod latch;
mod pace;
mod proclaim;
mod status;
mod term;

pub use candidate::Candidate;
pub use election::{Election, Observer};
pub use failures::{CampaignError, WorkError};
pub use joining::Joining;
pub use latch::{LatchBuilder, LatchChanges, LatchState, LeaderLatch};
pub use pace::{Pace, TermEnd};
pub use status::{CampaignChanges, CampaignState, CampaignStatus};
pub use term::Term;
