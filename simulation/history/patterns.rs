//! The observations of processes that use the patterns, and of the services that they call.

use std::collections::BTreeMap;

use super::{ClientId, Time};

/// The name of the pattern under test. Its keys begin with `fleet~`.
pub const NAME: &str = "fleet";
/// The prefix that views copy.
pub const VIEWED: &str = "viewed/";
/// The number of steps in each version of the saga.
pub const STEPS: usize = 3;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Noted {
    pub at: Time,
    /// The machine of the process.
    pub client: ClientId,
    /// The number of the process. Each start takes a new one.
    pub process: u64,
    pub note: Note,
}

/// A call from a saga's worker to a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StepCall {
    pub run: String,
    /// The version of the worker's definition.
    pub version: u32,
    pub step: usize,
    /// True if the call undoes the step.
    pub is_undo: bool,
    pub key: String,
}

/// The kinds of observations. A process records those named `Final…` after the fleet has had time
/// to recover from the faults.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Note {
    /// The process is working on the share that this lock protects.
    Working { lock: String, token: u64 },
    /// The process owns these of `count` shares.
    FinalShares { count: u32, shares: Vec<u32> },
    /// A call took effect in a service.
    Effect(StepCall),
    /// The process that started a run learned its outcome.
    Outcome { run: String, is_done: bool },
    /// An append was acknowledged. `version` and `data` are those of its last event.
    Appended { stream: String, version: u64, data: u64 },
    /// The contents of a view that has waited for the revision `awaited`.
    Viewed { revision: u64, awaited: u64, values: BTreeMap<String, u64> },
    /// A call through a breaker reached the service and failed.
    CallFailed,
    /// A breaker began to refuse calls.
    BreakerOpened,
    /// The state of a breaker, and the number of instances that get calls.
    FinalBreaker { is_closed: bool, instances: usize },
    /// The fleet's rate limit let a call pass.
    Passed { per_second: u32 },
    /// The number of calls that have passed the limit in this process since the faults ended.
    FinalRate { passed: u64 },
    /// A caller of `once` learned that the run has succeeded, by its own work (`is_own`) or by an
    /// earlier caller's.
    OnceDone { run: String, is_own: bool },
    /// Reports whether the run that began after the faults has succeeded.
    FinalOnce { is_done: bool },
}
