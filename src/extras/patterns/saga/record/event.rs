//! The inputs of a run's transitions.

use std::time::Duration;

use ringfence_client::Token;

use super::ask::Ask;
use crate::saga::{input::Data, settings::Settings, step::StepError};

/// Something that happens to a run.
#[derive(Clone, Debug)]
pub(in crate::saga) enum Event<'a> {
    /// A worker has read the input of a run that hasn't begun a step.
    Input(Result<Data, String>),
    /// The run's pause or wait is over, and a worker is ready. If the next record has `calling`
    /// set, the worker stores that record and then makes the call.
    Due,
    /// The worker hasn't made the call that the record announces.
    Unsent,
    /// The call has ended after this time.
    Answered(Answer, Duration),
    /// The step's deadline has passed during the call.
    Overdue,
    /// The awaited signal has come.
    Signal(Result<Data, String>),
    Request(&'a Ask),
    /// The worker gives up the run's share, and finishes the call under a lock with this token.
    Lent(Token),
    /// The run has a new owner. `was_clean` is false if the previous one died.
    Inherited {
        was_clean: bool,
    },
    /// The run moves to the worker's version of the saga.
    Adopted,
}

/// How a call of a step or undo has ended.
#[derive(Clone, Debug)]
pub(in crate::saga) enum Answer {
    Returned(Result<Option<Data>, StepError>),
    /// The run's data doesn't decode to the saga's type, so nothing was called.
    Misfit(String),
    /// The worker has stopped waiting, because it shuts down.
    Dropped,
}

/// Everything besides the record and the event that a transition depends on.
#[derive(Clone, Copy)]
pub(in crate::saga) struct Facts<'a> {
    pub now_ms: u64,
    /// Varies the pauses.
    pub seed: u64,
    /// The worker's definition. An operator who changes a run without a worker has none.
    pub settings: Option<&'a Settings>,
}
