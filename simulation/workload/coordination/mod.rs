//! Workers that take sets of locks, campaign with priorities, or hang while holding a lock with
//! `max_hold`.
//!
//! These workers share their locks and elections with the workers that take single locks and with
//! etcd's clients. `p/0` is the only election in which every candidate has a priority. The
//! candidates in `p/0`, and the callers that wait for a set without a timeout, keep working during
//! a calm period after all other workers have stopped.

mod calm;
mod candidates;
mod hung;
pub mod marks;
mod options;
mod resumed_sets;
mod sets;

pub use calm::calm_period;
pub(super) use candidates::{contestant, ranked_candidate};
pub(super) use hung::hung_holder;
pub(super) use resumed_sets::set_resumer;
pub(super) use sets::{patient_set_locker, set_locker};
