//! Decides whether this member may stand for election, and whether a leader stays.

pub mod abdication;
pub mod dead_leader;
pub mod eligibility;
pub mod leader_watch;
pub mod preference;
pub mod quorum;
pub mod standstill;
pub mod successor;
