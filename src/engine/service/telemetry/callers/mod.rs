//! Counts the load of each caller, for `ringfence cluster top`. A *caller* is one user at one
//! address.
//!
//! Requests add to their caller's [`Meter`], which costs a few atomic additions. Every few seconds
//! the [`Ledger`] moves the meters' counts into the current period, and keeps only that period's
//! busiest callers. `observe::top` adds up the members' ledgers.
//!
//! **Memory.** The periods have a fixed size. Beyond them, there is a meter for each caller with an
//! open connection or watch, and an entry for each live session. The member limits those anyway.

mod ledger;
mod meter;
mod metered;
mod prefixes;
mod sums;
#[cfg(test)]
mod tests;

pub use self::{
    ledger::CALLERS_MAX,
    meter::{Meter, OpenWatch},
};
pub(crate) use self::{
    ledger::{Ledger, SESSION_IDS_MAX},
    meter::{Caller, Identity},
    prefixes::add_prefix,
    sums::{add, rank, sort_details},
};
