//! The events and counts from which an application builds a worker's metrics and spans.

use std::{fmt, sync::Arc, time::Duration};

use super::{
    state::{RunState, Stuck},
    step::Step,
};

/// An event in a worker. See [`Saga::observe`](crate::Saga::observe).
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Report<'a> {
    /// The worker has taken a new run.
    Started,
    /// An attempt to do or undo a step has ended.
    #[non_exhaustive]
    Attempt {
        /// The attempt. Its `traceparent` names its span.
        step: &'a Step,
        /// The attempt's duration.
        took: Duration,
        /// `done`, `pending`, `refused` or `failed`.
        outcome: &'static str,
        /// The error, or the reason why the step refused.
        why: Option<&'a str>,
        /// The `traceparent` of the whole run.
        parent: &'a str,
    },
    /// A run has ended.
    #[non_exhaustive]
    Ended {
        /// The run's id.
        id: &'a str,
        /// Done or undone.
        outcome: RunState,
        /// Why the run was undone.
        why: Option<&'a str>,
        /// The leader's wall clock at the run's start, in milliseconds since 1970.
        started_ms: u64,
        /// The `traceparent` that identifies the span of the whole run.
        traceparent: &'a str,
        /// The `traceparent` in the run's input.
        parent: Option<&'a str>,
    },
}

/// A snapshot of the runs in the shares that one worker owns.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct WorkerLoad {
    /// The calls in flight.
    pub calls: usize,
    /// The runs that wait for a time, a signal or a service.
    pub waiting: usize,
    /// The cause of each stuck run.
    pub stuck: Vec<Stuck>,
}

#[derive(Clone)]
pub(super) struct Observer(pub(super) Arc<dyn Fn(Report<'_>) + Send + Sync>);

impl fmt::Debug for Observer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Observer")
    }
}
