//! Sagas: steps that continue where a dead worker stopped, and are undone in reverse.
//!
//! Invariants:
//! - A run's record is stored before its first effect.
//! - Only the holder of the run's share writes the record, and only over the version that it read.
//! - A record keeps its first size while the run's data fits, so a full state doesn't stop the run.
//! - All runs and workers of one version have the same format.
//! - A stored signal is never lost to a timeout: the timeout's write requires that there is none.
//!
//! | file | job |
//! |---|---|
//! | `definition`, `settings`, `step` | the application's steps, and the types that a step sees |
//! | `keys`, `record/`, `history`, `wait` | the records and their transitions, without I/O |
//! | `input`, `results` | the data of a run |
//! | `worker`, `engine`, `inbox` | one process: its state, and the requests that it watches |
//! | `scheduler` | one share: drivers for active runs, and a timer for waiting ones |
//! | `driver/`, `isolation` | advances one run; runs a step alone if it may crash the worker |
//! | `retention` | deletes the oldest ended runs |
//! | `runs`, `signals`, `info`, `unowned` | starting and listing runs, and the operator's calls |
//! | `report`, `trace` | a worker's metrics and spans; one trace for each run |

mod definition;
mod driver;
mod engine;
mod history;
mod inbox;
mod info;
mod input;
mod isolation;
mod keys;
mod record;
mod report;
mod results;
mod retention;
mod runs;
mod scheduler;
mod settings;
mod signals;
mod step;
mod trace;
mod unowned;
mod wait;
mod worker;

pub use definition::Saga;
pub use history::HistoryEntry;
pub use info::RunInfo;
pub use record::{Refusal, RunState, Stuck};
pub use report::{Report, WorkerLoad};
pub use runs::{Asked, Outcome, Run, Runs};
pub use settings::OnTimeout;
pub use step::{Step, StepError};
pub use trace::current_traceparent;
pub use wait::{Wait, WaitKind};
pub use worker::Worker;
