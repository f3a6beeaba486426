//! Judges how the work under a lock has ended, for `once`, commands, blocks and terms alike.
//!
//! `tests/data/jobs/ends.tsv` lists what the history then says, for all languages.

use ringfence_proto::v1::{JobOutcome, job_outcome::Outcome};

/// How the work under a lock has ended. Only for the command line and the packages of other
/// languages.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobEnd {
    /// A block or a term has returned, or a leader has handed over.
    Returned,
    /// The work has ended with an error or a panic, or was cut short.
    Failed,
    /// The cluster has recorded the success of a run.
    Succeeded,
    /// The holder has lost the lock, or doesn't know whether its success was recorded.
    Unknown,
    /// A command has exited.
    Exited {
        /// Its exit code.
        code: u8,
        /// Whether a signal had asked it to stop.
        was_signalled: bool,
    },
    /// A signal has ended a command.
    Killed {
        /// The signal's number.
        signal: u32,
    },
}

impl JobEnd {
    /// Whether the job has done all of its work.
    pub fn is_success(self) -> bool {
        self.outcome().and_then(|outcome| outcome.is_success()) == Some(true)
    }

    /// The outcome for the lock's history.
    pub(super) fn outcome(self) -> Option<JobOutcome> {
        let outcome = match self {
            // A block isn't a job by itself, and a busy lock's successes would crowd out the jobs'.
            Self::Returned | Self::Unknown => return None,
            // Many programs exit with 0 on a signal, although their work isn't done.
            Self::Failed | Self::Exited { code: 0, was_signalled: true } => Outcome::Succeeded(false),
            Self::Succeeded => Outcome::Succeeded(true),
            Self::Exited { code, .. } => Outcome::ExitCode(code.into()),
            Self::Killed { signal } => Outcome::Signal(signal),
        };
        Some(outcome.into())
    }
}
