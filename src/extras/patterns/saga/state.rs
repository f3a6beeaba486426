//! The state of a run, and the reasons why it is stuck or undone.

use serde::{Deserialize, Serialize};

/// The state of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RunState {
    /// No worker has taken the run yet.
    #[default]
    Waiting,
    /// The run's steps are being done.
    Running,
    /// The run's steps are being undone.
    Undoing,
    /// All steps are done.
    Done,
    /// All steps that had begun are undone.
    Undone,
}

impl RunState {
    /// The state's name in stored records.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Running => "running",
            Self::Undoing => "undoing",
            Self::Done => "done",
            Self::Undone => "undone",
        }
    }

    /// Whether the run is done or undone.
    pub fn has_ended(self) -> bool {
        matches!(self, Self::Done | Self::Undone)
    }
}

/// Why a run needs an operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Stuck {
    /// A step or an undo has failed five times in a row, or the outcome of a step that must be
    /// undone is unknown. The worker keeps trying.
    Failing,
    /// The input or the id is not acceptable. No step has begun.
    Input,
    /// The definition has changed since the run began.
    Changed,
    /// The worker has crashed three times while executing this step.
    Crashes,
    /// A step returned more data than the record has space for.
    Room,
    /// No live worker has the run's version.
    Version,
    /// The record is unreadable: another program has overwritten it.
    Record,
}

impl Stuck {
    /// The cause's name in stored records.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Failing => "failing",
            Self::Input => "input",
            Self::Changed => "changed",
            Self::Crashes => "crashes",
            Self::Room => "room",
            Self::Version => "version",
            Self::Record => "record",
        }
    }
}

/// Why a run is undone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refusal {
    /// The step that refused, or at which an operator asked to undo the run.
    pub step: String,
    /// The reason, cut to 256 bytes.
    pub why: String,
}
