//! The argument that a step's function receives, and the error that the function returns.

use std::{
    fmt::{self, Display},
    time::Duration,
};

use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use ringfence_client::Token;
use serde::{Deserialize, Serialize};

/// The characters to escape in an idempotency key, so that it is safe in an HTTP header, even in
/// quotes.
const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b'%').add(b'"').add(b'\\').add(b',');
const UNDO: &str = "~undo";

/// One attempt to do or to undo a step of a run.
#[derive(Clone, Debug)]
pub struct Step {
    pub(super) id: String,
    pub(super) name: String,
    pub(super) key: String,
    pub(super) token: Token,
    pub(super) attempt: u32,
    pub(super) traceparent: String,
    pub(super) pending: Option<String>,
    pub(super) was_refused: bool,
    pub(super) cancels_job: bool,
}

impl Step {
    pub(super) fn key_of(saga: &str, id: &str, name: &str, is_undo: bool) -> String {
        let undo = if is_undo { UNDO } else { "" };
        utf8_percent_encode(&format!("{saga}/{id}/{name}{undo}"), ESCAPED).to_string()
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

    /// Whether this attempt undoes a step that was still [pending](StepError::pending) at its
    /// deadline. The effect may yet come, so the undo must fail unless the service has stopped or
    /// reversed the work.
    pub fn cancels_job(&self) -> bool {
        self.cancels_job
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
    Failed(Effect),
    Pending,
}

/// What a step's attempts may have done, in the order of growing doubt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Effect {
    None,
    /// The effect may exist, but the service has stopped working on it.
    #[default]
    Possible,
    /// The service may still be working, so an undo could overtake the effect.
    Unknown,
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
        Self { setback: Setback::Failed(Effect::Possible), why: why.to_string(), pause: None }
    }

    /// Like [`StepError::retry`], for a call that the service may still be working on, as after a
    /// timeout. The worker won't undo the step before a later attempt has succeeded or refused.
    pub fn unanswered(why: impl Display) -> Self {
        Self { setback: Setback::Failed(Effect::Unknown), ..Self::retry(why) }
    }

    /// Like [`StepError::retry`], for an attempt that certainly did nothing, as after a refused
    /// connection.
    pub fn without_effect(why: impl Display) -> Self {
        Self { setback: Setback::Failed(Effect::None), ..Self::retry(why) }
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
