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
    /// Format 1: each answer replaces the run's data, and the status 202 means that the step is
    /// done.
    One,
    /// Format 2: a run keeps its input and the results of all steps, and can wait.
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

/// The request that a step or its undo sends, and how to interpret the answers.
#[derive(Debug, PartialEq)]
pub(super) struct Call {
    pub format: Format,
    pub method: Method,
    pub target: Target,
    pub headers: HeaderMap,
    /// The body's template. Without a template, the call sends the run's data as the body, except
    /// that GET and DELETE send no body.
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
