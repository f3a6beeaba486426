//! Sagas: steps that continue where a dead worker stopped, and are undone in reverse.
//!
//! Invariants:
//! - A run's record is stored before its first effect.
//! - Only the holder of the run's share writes the record, and only over the version that it read.
//! - A record never grows by itself, so a full state doesn't stop a run that has begun.
//!
//! | file | job |
//! |---|---|
//! | `definition`, `step` | the application's list of steps, and the types that a step sees |
//! | `keys`, `record`, `input` | the stored records and their transitions, without I/O |
//! | `worker`, `inbox` | one process: its shares, and the requests that it watches |
//! | `driver`, `gate` | one run from record to record; which steps may execute together |
//! | `runs`, `info`, `unowned` | starting and listing runs, and the operator's calls |
//! | `trace` | one trace for each run |

mod definition;
mod driver;
mod gate;
mod inbox;
mod info;
mod input;
mod keys;
mod record;
mod runs;
mod step;
mod trace;
mod unowned;
mod worker;

pub use definition::Saga;
pub use info::RunInfo;
pub use record::{Refusal, RunState, Stuck};
pub use runs::{Asked, Outcome, Run, Runs};
pub use step::{Step, StepError};
pub use trace::current_traceparent;
pub use worker::Worker;
