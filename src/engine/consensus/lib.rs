//! What the service asks of consensus, and consensus of it, without saying how a majority agrees.
//!
//! [`Consensus`] takes entries and says how far reads must wait; [`Membership`] adds the cluster's
//! members, its figures and its administration. `ringfence-raft` is both. [`Forwards`] is the way
//! back: what other members ask of this one because it leads.
//!
//! A crate of its own, so that the service is built and tested without openraft, its log or a disk,
//! and knows neither.

mod alarms;
mod consensus;
mod errors;
mod forwards;
mod views;

pub use alarms::{Alarm, AlarmKind};
pub use consensus::{Consensus, Membership};
pub use errors::{AdminError, ForwardError, Ineligibility, Ineligible, ProposeError, ReadIndexError, listed};
pub use forwards::Forwards;
pub use views::{Admin, AdminDone, Leadership, Member, NodeStatus, Proposed, REMOVED};
