//! Jobs that must succeed only once across a fleet. `mark` records a run's state, `period` names a
//! recurring job's runs, and `job` takes the lock and runs the work.

mod job;
mod mark;
mod period;

pub use mark::{FinishedRun, Once, OnceRun, OnceTurn};
pub use period::Period;
