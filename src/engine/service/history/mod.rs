//! The cluster's recent history, for operators. It is kept in bounded memory and is only displayed.
//! It isn't compiled into the simulation.
//!
//! | file | job | |---|---|
//! | `holds`, `chunk` | ended holds of locks, from the applied log |
//! | `elections` | the names that clients use as elections |
//! | `load`, `waiters` | samples of the cluster's load |
//! | `roster` | the members' states, leader changes and their events |
//! | `store` | all of these together, and the report for other members |
//! | `recorder` | the tasks that ask other members and take samples |
//!
//! Callers read it through [`crate::visible`], which applies their rights.

mod chunk;
mod elections;
mod holds;
mod load;
mod recorder;
mod roster;
mod store;
#[cfg(test)]
mod tests;
mod waiters;

pub use self::{
    chunk::{Ending, Hold},
    holds::LockHistory,
    load::Load,
    recorder::{announce_stop, record},
    roster::{MemberChange, MemberEvent, MemberRecord, MemberState, Roster},
    store::History,
};
pub(crate) use self::{elections::ElectionNames, holds::HoldsSnapshot};
