//! Builds the JSON for holds that have ended.

use ringfence_core::SessionId;
use ringfence_proto::v1::{LockHistoryResponse, RecordedHold};
use ringfence_service::lock_history::is_node;
use schemars::JsonSchema;
use serde::Serialize;

use super::client::Client;
use crate::shapes::{KeyName, Name};

/// The ended holds of many locks.
#[derive(Debug, Serialize, JsonSchema)]
pub struct PastHolds {
    /// Newest first.
    holds: Vec<PastHold>,
    /// Whether there are older holds.
    more: bool,
    /// The time from which lost holds and outcomes are complete.
    since_wall_ms: u64,
}

impl PastHolds {
    pub fn of(history: &LockHistoryResponse, offset: usize) -> Self {
        Self {
            holds: history.holds.iter().skip(offset).map(PastHold::from).collect(),
            more: history.more,
            since_wall_ms: history.lost_since_wall_ms.max(history.outcomes_since_wall_ms),
        }
    }
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct PastHold {
    #[serde(flatten)]
    name: Name,
    #[serde(flatten)]
    client: Client,
    token: u64,
    claimed_wall_ms: u64,
    from_wall_ms: u64,
    to_wall_ms: u64,
    /// How the hold ended: `released`, `forced`, `expired`, `gave_up`, or `closed` (its session).
    ended: String,
    /// Whether the holder lost the lock, instead of releasing it.
    lost: bool,
    /// `succeeded` or `failed`; null unless the holder said how its work ended.
    outcome: Option<&'static str>,
    exit_code: Option<u32>,
    /// The signal that ended the command.
    signal: Option<u32>,
    /// The holder in words, with its value.
    holder: String,
    /// The ZooKeeper node; null for a claim.
    node: Option<KeyName>,
    /// The end in words.
    explanation: String,
    /// The user who ended the hold, unless the holder released it.
    by: Option<String>,
    reason: Option<String>,
}

impl From<&RecordedHold> for PastHold {
    fn from(hold: &RecordedHold) -> Self {
        let is_release = matches!(hold.ended.as_str(), "released" | "deleted");
        Self {
            name: hold.name[..].into(),
            client: Client::new(SessionId(hold.session_id), &hold.session_owner),
            token: hold.token,
            claimed_wall_ms: hold.claimed_wall_ms,
            from_wall_ms: hold.granted_wall_ms,
            to_wall_ms: hold.ended_wall_ms,
            ended: if is_release { "released" } else { &hold.ended }.to_owned(),
            lost: hold.lost,
            outcome: hold.verdict(),
            exit_code: hold.outcome.and_then(|outcome| outcome.exit_code()),
            signal: hold.outcome.and_then(|outcome| outcome.signal()),
            holder: hold.holder.clone(),
            node: is_node(hold).then(|| hold.name[..].into()),
            explanation: hold.explanation.clone(),
            by: unless_empty(&hold.by).filter(|_| hold.lost || !is_release),
            reason: unless_empty(&hold.reason),
        }
    }
}

pub fn unless_empty(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}
