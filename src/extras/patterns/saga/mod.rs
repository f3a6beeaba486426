//! Sagas. A saga is a list of steps, and a *run* executes those steps for one input. If a worker
//! dies, another worker continues the run. If a step refuses, the steps are undone in reverse
//! order. Runs are divided into *shares*, and each share is owned by one worker.
//!
//! Invariants:
//! - A run's record is stored before the run's first step is called.
//! - Only the owner of the run's share writes the record, and only if the record hasn't changed
//!   since that owner read it. An owner that leaves during a call keeps that one run under a lock
//!   of its own, which the record names as `lent`.
//! - The record announces each call before it is made. So every owner knows whether an undo could
//!   overtake a call.
//! - A record is padded, and keeps its initial size as long as the run's data fits. So the run can
//!   continue even if the cluster's state is full.
//! - All runs and workers of one version use the same record format: format 1 with `Saga::define`,
//!   or format 2 with `Saga::with_results`.
//! - A timeout never overrides a stored signal, because the transaction that records the timeout
//!   requires that no signal is stored.
//!
//! | file | job |
//! |---|---|
//! | `definition`, `settings`, `step` | define the application's steps and their types |
//! | `keys`, `record/`, `state`, `history`, `wait` | define the records and their transitions |
//! | `input`, `results` | parse and hold a run's data |
//! | `worker`, `engine`, `inbox` | hold a worker's state, and watch for requests |
//! | `scheduler` | starts drivers for a share's active runs, and wakes its waiting runs |
//! | `driver/` | advances one run |
//! | `isolation` | executes a step alone if the step may crash the worker |
//! | `retention` | deletes the oldest ended runs |
//! | `runs`, `signals`, `info` | start, signal and list runs |
//! | `operator`, `unowned` | retry, skip and undo runs |
//! | `report`, `trace` | report a worker's metrics and spans, with one trace for each run |

mod definition;
mod driver;
mod engine;
mod history;
mod inbox;
mod info;
mod input;
mod isolation;
mod keys;
mod operator;
mod record;
mod report;
mod results;
mod retention;
mod runs;
mod scheduler;
mod settings;
mod signals;
mod state;
mod step;
mod trace;
mod unowned;
mod wait;
mod worker;

pub use definition::Saga;
pub use history::HistoryEntry;
pub use info::RunInfo;
pub use operator::Asked;
pub use report::{Report, WorkerLoad};
pub use runs::{Outcome, Run, Runs};
pub use settings::OnTimeout;
pub use state::{Refusal, RunState, Stuck};
pub use step::{Step, StepError};
pub use trace::current_traceparent;
pub use wait::{Wait, WaitKind};
pub use worker::Worker;
