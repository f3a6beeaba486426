//! A run's waits, and the clock that times them.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};

/// The reason for a run's wait, and its deadline. The wait is stored in the run's record, so it
/// occupies no worker and survives worker restarts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Wait {
    /// The event that the run waits for.
    #[serde(rename = "for")]
    pub kind: WaitKind,
    /// The end of the wait, in milliseconds since 1970. `None` for a signal without a timeout.
    pub until_ms: Option<u64>,
}

/// The event that a run waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum WaitKind {
    /// The end of a pause.
    Time,
    /// The signal that has the step's name.
    Signal,
    /// The result from a service that has accepted the step and is still working on it.
    Service,
    /// The time at which a service has asked to be called again.
    Retry,
}

impl WaitKind {
    /// The kind's name in stored records.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Time => "time",
            Self::Signal => "signal",
            Self::Service => "service",
            Self::Retry => "retry",
        }
    }

    /// Whether the wait is a step in the saga's definition, rather than a pause between two
    /// attempts at a call.
    pub(super) fn is_step(self) -> bool {
        matches!(self, Self::Time | Self::Signal)
    }
}

impl Wait {
    pub(super) fn is_due(&self) -> bool {
        self.until_ms.is_some_and(|until_ms| until_ms <= now_ms())
    }
}

/// The wall clock in milliseconds since 1970. Waits outlive processes, so they can't use a
/// monotonic clock.
pub(super) fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| later(0, since))
}

pub(super) fn later(ms: u64, by: Duration) -> u64 {
    ms.saturating_add(u64::try_from(by.as_millis()).unwrap_or(u64::MAX))
}

pub(super) fn time_until(ms: u64) -> Duration {
    Duration::from_millis(ms.saturating_sub(now_ms()))
}
