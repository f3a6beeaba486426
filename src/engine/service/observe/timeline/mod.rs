//! The cluster's recent history, for operators. The history is kept in bounded memory and is used
//! only for display.
//!
//! - `holds` and `chunk` record the lock claims that have ended.
//! - `incidents` moves the lost ones into the archive, which `keeper` saves with past keys.
//! - `outages` finds outages, from the members' `service_times`.
//! - `elections` tracks which names clients use as elections.
//! - `load` and `waiters` keep samples of the cluster's load.
//! - `roster` records changes in the members' states, and changes of leader.
//! - `store` combines all of these, and builds the `reports` for other members.
//! - `recorder` runs the tasks that poll other members and take samples.
//!
//! Callers read the history through [`crate::observe::caller_view`], which filters it by their
//! permissions.

mod chunk;
mod elections;
mod holds;
mod incidents;
mod keeper;
mod load;
mod outages;
mod passwords;
mod recorder;
mod reports;
mod roster;
mod service_times;
mod store;
#[cfg(test)]
mod tests;
mod waiters;

pub(crate) use self::{elections::ElectionNames, holds::HoldsSnapshot};
pub use self::{
    holds::LockHistory,
    keeper::Keeper,
    load::Load,
    recorder::{announce_stop, record},
    roster::{MemberChange, MemberEvent, MemberRecord, MemberState, Roster},
    store::History,
};
pub use crate::ended::{Ending, Hold};
