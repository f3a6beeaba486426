//! An operator's request to retry a step, skip it, or undo the run.

use ringfence_client::KeyValue;
use serde::{Deserialize, Serialize};

use super::state::RunState;
use crate::saga::input;

/// An operator's request, stored under `ask/ID`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::saga) struct Ask {
    #[serde(rename = "do")]
    pub action: Action,
    /// The step index at which the operator saw the run. The request applies only if `at` and
    /// `state` still match, so that a delayed request can't skip the next step by mistake.
    pub at: Option<usize>,
    pub state: Option<RunState>,
    pub reason: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(in crate::saga) enum Action {
    Retry,
    Skip,
    Undo,
}

impl Ask {
    pub fn decode(kv: &KeyValue) -> Result<Self, String> {
        serde_json::from_str(input::parse(&kv.value)?.get()).map_err(|why| why.to_string())
    }
}
