//! The argument and the error of a step.

use std::fmt::{self, Display};

use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use ringfence_client::Token;

use super::{
    record::{Record, RunState},
    trace,
};

/// Keys travel in HTTP headers, where they may stand in quotes.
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
}

impl Step {
    pub(super) fn new(saga: &str, id: &str, record: &Record, token: Token) -> Self {
        let (name, attempt) = (record.step().to_owned(), record.failures.saturating_add(1));
        let undo = if record.state == RunState::Undoing { UNDO } else { "" };
        let key = utf8_percent_encode(&format!("{saga}/{id}/{name}{undo}"), ESCAPED).to_string();
        let traceparent = trace::traceparent(&record.trace, &format!("{key} {token} {attempt}"));
        Self { id: id.to_owned(), name, key, token, attempt, traceparent }
    }

    /// The idempotency key, the same for all attempts of all workers: `shop/order/4711/charge`.
    /// An undo has its own, which ends with `~undo`. Keys are percent-encoded ASCII.
    pub fn key(&self) -> &str {
        &self.key
    }

    /// The key of the step's effect. An undo uses it to find the effect, or to bar a late one.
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

    /// One more than the recorded failures. The effect may exist even if this is 1, because a
    /// worker that dies records nothing.
    pub fn attempt(&self) -> u32 {
        self.attempt
    }

    /// The `traceparent` header for the calls that this step makes.
    pub fn traceparent(&self) -> &str {
        &self.traceparent
    }
}

/// Why a step did not succeed. `?` turns any error into a retry with the same key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StepError {
    refused: bool,
    why: String,
}

impl StepError {
    /// The step will never succeed: the worker undoes it and all steps before it. An undo can't
    /// refuse, so there this causes a retry.
    pub fn refused(why: impl Display) -> Self {
        Self { refused: true, why: why.to_string() }
    }

    /// The worker tries the step again after a pause.
    pub fn retry(why: impl Display) -> Self {
        Self { refused: false, why: why.to_string() }
    }

    /// Whether this is a refusal.
    pub fn is_refused(&self) -> bool {
        self.refused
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
        Self { refused: false, why }
    }
}
