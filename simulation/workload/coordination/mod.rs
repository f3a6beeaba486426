//! Workers that take sets of locks, campaign with priorities, and hang under `max_hold`.
//!
//! They use the same locks and elections as single claims and etcd's clients. Only in the election
//! `p/0` do all candidates have priorities. Those candidates, and the callers that never give up a
//! set, keep working through a calm period after all other workers have stopped.

mod calm;
mod candidates;
mod hung;
pub mod marks;
mod resumed_sets;
mod sets;

pub use calm::calm_period;
pub(super) use candidates::{contestant, ranked_candidate};
pub(super) use hung::hung_holder;
pub(super) use resumed_sets::set_resumer;
pub(super) use sets::{patient_set_locker, set_locker};
