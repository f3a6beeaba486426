//! A saga's definition after it has been checked.

use std::sync::Arc;
use std::time::Duration;

use http::{HeaderMap, Method};
use ringfence_patterns::OnTimeout;

use super::secrets::Secrets;
use super::target::{Origin, Target};
use super::template::Json;

/// A checked definition of a saga whose steps are HTTP calls.
#[derive(Clone)]
pub struct Definition {
    pub(super) name: String,
    pub(super) version: u32,
    pub(super) format: Format,
    pub(super) room: Option<usize>,
    pub(super) keep: Option<u64>,
    pub(super) keep_for: Option<Duration>,
    pub(super) keep_bytes: Option<u64>,
    pub(super) steps: Vec<NamedStep>,
    pub(super) secrets: Secrets,
    pub(super) warnings: Vec<String>,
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

impl Call {
    pub fn needs_result_of(&self, step: &str) -> bool {
        self.target.path.needs_result_of(step) || self.body.iter().any(|body| body.needs_result_of(step))
    }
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

    /// The likely mistakes that don't make the file invalid, each with its line.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// The addresses and names of the services.
    pub(super) fn origins(&self) -> Vec<&str> {
        let origins = self.calls().map(|call| &call.target.origin);
        origins.map(|(Origin::Url(origin) | Origin::Service(origin))| origin.as_str()).collect()
    }

    pub(super) fn calls(&self) -> impl Iterator<Item = &Arc<Call>> {
        let calls = self.steps.iter().flat_map(|step| match &step.action {
            Action::Call { run, undo, .. } => [Some(run), undo.as_ref()],
            Action::Pause(_) | Action::Signal(_) => [None, None],
        });
        calls.flatten()
    }
}

/// Definitions are equal if they make the same calls, however their files spell them.
impl PartialEq for Definition {
    fn eq(&self, other: &Self) -> bool {
        let settings = |it: &Self| (it.version, it.format, it.room, it.keep, it.keep_for, it.keep_bytes);
        self.name == other.name && self.steps == other.steps && settings(self) == settings(other)
    }
}

/// Leaves out the calls, which contain values from the environment.
impl std::fmt::Debug for Definition {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_tuple("Definition").field(&self.name).field(&self.version).field(&self.step_names()).finish()
    }
}
