//! Jobs that must succeed only once across a fleet. `mark` records a run's state, `memory` decides
//! for how long, and `job` takes the lock and runs the work.

mod job;
mod mark;
mod memory;

pub use mark::{FinishedRun, Once, OnceRun, OnceTurn};
