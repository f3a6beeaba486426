//! Jobs that must succeed only once across a fleet. `mark` records a run's state, and `job` takes
//! the lock and runs the work.

mod job;
mod mark;

pub use mark::{FinishedRun, Once, OnceRun, OnceTurn};
