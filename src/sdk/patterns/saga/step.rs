//! The argument that a step's function receives, and the error that the function returns.

use std::{
    fmt::{self, Display},
    time::Duration,
};

use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use ringfence_client::Token;

use super::{
    record::{Record, RunState},
    trace,
};

/// The characters to escape in an idempotency key, so that it is safe in an HTTP header, even in
/// quotes.
const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b'%').add(b'"').add(b'\\').add(b',');
const UNDO: &str = "~undo";

/// One attempt to do or to undo a step of a run.
#[derive(Clone, Debug)]
pub struct Step {
    id: String,
    name: String,
    key: String,
    token: Token,
    attempt: u32,
    traceparent: String,
    pending: Option<String>,
    was_refused: bool,
}

impl Step {
    pub(super) fn new(saga: &str, id: &str, record: &Record, token: Token) -> Self {
        let (name, attempt) = (record.step().to_owned(), record.failures.saturating_add(1));
        let undo = if record.state == RunState::Undoing { UNDO } else { "" };
        let key = utf8_percent_encode(&format!("{saga}/{id}/{name}{undo}"), ESCAPED).to_string();
        let polls = record.pending.as_ref().map(|pending| format!(" {}", pending.polls)).unwrap_or_default();
        let traceparent = trace::traceparent(&record.trace, &format!("{key} {token} {attempt}{polls}"));
        let pending = record.pending.as_ref().map(|pending| pending.note.clone());
        let was_refused = record.declined && record.refused.as_ref().is_some_and(|refusal| refusal.step == name);
        Self { id: id.to_owned(), name, key, token, attempt, traceparent, pending, was_refused }
    }

    /// The idempotency key, such as `shop/order/4711/charge`. It is the same for every attempt, on
    /// any worker. An undo has a separate key, which ends with `~undo`. Keys are percent-encoded
    /// ASCII.
    pub fn key(&self) -> &str {
        &self.key
    }

    /// The step's idempotency key, even while the step is being undone. An undo uses this key to
    /// find the step's effect, or to stop a delayed request of the step from taking effect.
    pub fn effect_key(&self) -> &str {
        self.key.strip_suffix(UNDO).unwrap_or(&self.key)
    }

    /// Whether this attempt undoes the step.
    pub fn is_undo(&self) -> bool {
        self.key.ends_with(UNDO)
    }

    /// The id of the run.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// The name of the step.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The worker's fencing token. Compare it only with tokens of the same run.
    pub fn token(&self) -> Token {
        self.token
    }

    /// The attempt's number: the recorded failures plus one. The step may have taken effect even if
    /// the number is 1, because a worker that dies records nothing.
    pub fn attempt(&self) -> u32 {
        self.attempt
    }

    /// The `traceparent` header for the calls that this step makes.
    pub fn traceparent(&self) -> &str {
        &self.traceparent
    }

    /// The note that the last attempt passed to [`StepError::pending`], if the called service has
    /// accepted this step or undo.
    pub fn pending(&self) -> Option<&str> {
        self.pending.as_deref()
    }

    /// Whether this attempt undoes a step that returned a refusal. False if the step succeeded,
    /// timed out or was cancelled. Only sagas [with results](crate::Saga::with_results) record the
    /// difference.
    pub fn was_refused(&self) -> bool {
        self.was_refused
    }
}

/// Why a step did not succeed. `?` turns any error into a retry with the same key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StepError {
    pub(super) setback: Setback,
    pub(super) why: String,
    pub(super) pause: Option<Duration>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Setback {
    Refused,
    Failed,
    Pending,
}

impl StepError {
    /// Reports that the step will never succeed. The worker then undoes this step and all earlier
    /// steps. An undo isn't allowed to refuse: if an undo returns this error, the worker retries
    /// the undo.
    pub fn refused(why: impl Display) -> Self {
        Self { setback: Setback::Refused, why: why.to_string(), pause: None }
    }

    /// Reports a temporary failure. The worker tries the step again after a pause.
    pub fn retry(why: impl Display) -> Self {
        Self { setback: Setback::Failed, why: why.to_string(), pause: None }
    }

    /// Reports that the called service has accepted the work, but isn't done yet. The run waits
    /// without failing. The next attempt can read `note`, such as a job's id, from
    /// [`Step::pending`]. In a saga without [results](crate::Saga::with_results), this error causes
    /// a plain retry.
    pub fn pending(note: impl Display) -> Self {
        Self { setback: Setback::Pending, why: note.to_string(), pause: None }
    }

    /// Delays the next attempt by at least this long, up to one day.
    #[must_use]
    pub fn after(self, pause: Duration) -> Self {
        Self { pause: Some(pause), ..self }
    }

    /// Whether this is a refusal.
    pub fn is_refused(&self) -> bool {
        self.setback == Setback::Refused
    }
}

impl Display for StepError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.why)
    }
}

impl<E: Into<Box<dyn std::error::Error + Send + Sync>>> From<E> for StepError {
    fn from(error: E) -> Self {
        let error = error.into();
        let mut why = error.to_string();
        for cause in std::iter::successors(error.source(), |cause| cause.source()).map(ToString::to_string) {
            if !why.contains(&cause) {
                why = format!("{why}: {cause}");
            }
        }
        Self::retry(why)
    }
}
