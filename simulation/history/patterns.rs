//! The observations recorded by processes that use the patterns, and by the services that those
//! processes call.

use std::collections::BTreeMap;

use super::{ClientId, Time};

/// The name of the pattern under test. Its keys begin with `fleet~`.
pub const NAME: &str = "fleet";
/// The key prefix that each view mirrors.
pub const VIEWED: &str = "viewed/";
/// The number of steps in each version of the saga.
pub const STEPS: usize = 3;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Noted {
    pub at: Time,
    /// The client machine on which the process runs.
    pub client: ClientId,
    /// The number of the process. A restarted process gets a new number.
    pub process: u64,
    pub note: Note,
}

/// A call from a saga's worker to a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StepCall {
    pub run: String,
    /// The version of the saga definition that the worker runs.
    pub version: u32,
    pub step: usize,
    /// True if the call undoes the step.
    pub is_undo: bool,
    pub key: String,
}

/// The kinds of observations. A process records the `Final…` variants after the fleet has had time
/// to recover from the faults.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Note {
    /// The process is working on the share that this lock protects.
    Working { lock: String, token: u64 },
    /// The shares that the process owns, out of a total of `count` shares.
    FinalShares { count: u32, shares: Vec<u32> },
    /// A call took effect in a service.
    Effect(StepCall),
    /// The process that started a run learned the run's outcome.
    Outcome { run: String, is_done: bool },
    /// An operator is about to ask for a skip of this step, or of its undo.
    SkipAsked { run: String, step: String, is_undo: bool },
    /// An operator was told that the run's cancellation is stored or applied.
    Cancelled { run: String },
    /// An append was acknowledged. `version` and `data` describe the last appended event.
    Appended { stream: String, version: u64, data: u64 },
    /// The contents of a view, read after waiting for the view to reach the revision `awaited`.
    Viewed { revision: u64, awaited: u64, values: BTreeMap<String, u64> },
    /// A call through a breaker reached the service and failed.
    CallFailed,
    /// A breaker began to refuse calls.
    BreakerOpened,
    /// The state of a breaker, and the number of instances to which the process sends calls.
    FinalBreaker { is_closed: bool, instances: usize },
    /// The fleet's rate limit let a call pass.
    Passed { per_second: u32 },
    /// The number of calls by this process that the rate limit has allowed since the faults ended.
    FinalRate { passed: u64 },
    /// A caller of `once` learned that the run has succeeded. `is_own` is true if this caller did
    /// the work, and false if an earlier caller did.
    OnceDone { run: String, is_own: bool },
    /// Reports whether the run that began after the faults has succeeded.
    FinalOnce { is_done: bool },
}
