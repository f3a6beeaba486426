//! An operator's request to retry a step, skip it, or undo the run.

use ringfence_client::KeyValue;
use serde::{Deserialize, Serialize};

use super::stored::Record;
use crate::saga::{input, state::RunState};

/// An operator's request, stored under `ask/ID`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::saga) struct Ask {
    #[serde(rename = "do")]
    pub action: Action,
    /// The step index at which the operator saw the run. The request applies only if `at` and
    /// `state` still match, so that a delayed request can't skip the next step by mistake.
    pub at: Option<usize>,
    pub state: Option<RunState>,
    /// Whether the run was waiting for its step's outcome.
    pub awaits: Option<bool>,
    /// The operator selected the run because it was stuck, so it must still be stuck.
    #[serde(default)]
    pub stuck: bool,
    pub reason: Option<String>,
}

/// The actions, from the weakest to the strongest. A request never replaces a stronger one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(in crate::saga) enum Action {
    Retry,
    Skip,
    Undo,
}

impl Ask {
    /// A request that applies wherever the run is.
    pub fn to(action: Action) -> Self {
        Self { action, at: None, state: None, awaits: None, stuck: false, reason: None }
    }

    /// Limits the request to the run's present step and direction.
    pub fn only_at(self, run: &Record) -> Self {
        Self { at: Some(run.at), state: Some(run.state), awaits: Some(run.awaits), ..self }
    }

    /// Whether the run is still where the operator saw it.
    pub fn applies_to(&self, run: &Record) -> bool {
        self.at.is_none_or(|at| at == run.at)
            && self.state.is_none_or(|state| state == run.state)
            && self.awaits.is_none_or(|awaits| awaits == run.awaits)
            && (!self.stuck || run.stuck.is_some())
    }

    /// Whether the request would turn the run around.
    pub fn cancels(&self, run: &Record) -> bool {
        self.action == Action::Undo && run.state == RunState::Running && self.applies_to(run)
    }

    pub fn decode(kv: &KeyValue) -> Result<Self, String> {
        serde_json::from_str(input::parse(&kv.value)?.get()).map_err(|why| why.to_string())
    }
}
