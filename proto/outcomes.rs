//! Builds and judges the outcome of the work under a lock.

use crate::ringfence::v1::{JobOutcome, RecordedHold, job_outcome::Outcome};

impl JobOutcome {
    /// Whether the work succeeded. `None` for a kind that only a newer version knows.
    pub fn is_success(&self) -> Option<bool> {
        self.outcome.map(|outcome| matches!(outcome, Outcome::Succeeded(true) | Outcome::ExitCode(0)))
    }

    /// The command's exit code, if it has one.
    pub fn exit_code(&self) -> Option<u32> {
        if let Some(Outcome::ExitCode(code)) = self.outcome { Some(code) } else { None }
    }

    /// The signal that ended the command, if one did.
    pub fn signal(&self) -> Option<u32> {
        if let Some(Outcome::Signal(signal)) = self.outcome { Some(signal) } else { None }
    }
}

impl From<Outcome> for JobOutcome {
    fn from(outcome: Outcome) -> Self {
        Self { outcome: Some(outcome) }
    }
}

impl RecordedHold {
    /// Whether the work under the hold succeeded. `None` if its holder didn't say.
    pub fn is_success(&self) -> Option<bool> {
        self.outcome?.is_success()
    }

    /// Returns `succeeded` or `failed`, if the holder said how its work ended.
    pub fn verdict(&self) -> Option<&'static str> {
        self.is_success().map(|is_success| if is_success { "succeeded" } else { "failed" })
    }
}
