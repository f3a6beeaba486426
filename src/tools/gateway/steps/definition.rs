//! A saga's definition after it has been checked.

use std::sync::Arc;
use std::time::Duration;

use http::{HeaderMap, Method};
use ringfence_patterns::OnTimeout;

use super::target::Target;
use super::template::Json;

/// A checked definition of a saga whose steps are HTTP calls.
#[derive(Debug, Clone, PartialEq)]
pub struct Definition {
    pub(super) name: String,
    pub(super) version: u32,
    pub(super) format: Format,
    pub(super) room: Option<usize>,
    pub(super) keep: Option<u64>,
    pub(super) keep_for: Option<Duration>,
    pub(super) keep_bytes: Option<u64>,
    pub(super) steps: Vec<NamedStep>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    /// Each answer replaces the run's data, and 202 means done.
    One,
    /// Runs keep their input and all results, and can wait.
    Two,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) struct NamedStep {
    pub name: String,
    pub action: Action,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Action {
    Call { run: Arc<Call>, undo: Option<Arc<Call>>, deadline: Option<Duration> },
    Pause(Duration),
    Signal(Option<(Duration, OnTimeout)>),
}

/// The request of a step or of its undo, and the meaning of its answers.
#[derive(Debug, PartialEq)]
pub(super) struct Call {
    pub format: Format,
    pub method: Method,
    pub target: Target,
    pub headers: HeaderMap,
    /// The body's template. Without one, the call sends the run's data, or no body for GET and
    /// DELETE.
    pub body: Option<Json>,
    pub within: Duration,
    /// The statuses with which the service refuses the step.
    pub refused: Vec<u16>,
    /// The statuses that count as done, besides 2xx.
    pub done: Vec<u16>,
    pub keeps_result: bool,
}

impl Definition {
    /// The saga's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The version of the definition.
    pub fn version(&self) -> u32 {
        self.version
    }

    /// The names of the steps, in order.
    pub fn step_names(&self) -> Vec<&str> {
        self.steps.iter().map(|step| step.name.as_str()).collect()
    }

    pub(super) fn calls(&self) -> impl Iterator<Item = &Arc<Call>> {
        let calls = self.steps.iter().flat_map(|step| match &step.action {
            Action::Call { run, undo, .. } => [Some(run), undo.as_ref()],
            Action::Pause(_) | Action::Signal(_) => [None, None],
        });
        calls.flatten()
    }
}
