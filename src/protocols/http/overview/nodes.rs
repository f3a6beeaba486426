//! Each member's current state, combined from its latest status and its recorded history.

use std::collections::BTreeMap;

use ringfence_proto::v1::{FileChecks, MemberStatus};
use ringfence_service::{
    status::id_of,
    timeline::{MemberState, Roster},
};
use schemars::JsonSchema;
use serde::Serialize;

use crate::{browse::timeline::state_name, neighbours};

/// A member's state.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Node {
    id: u64,
    /// `leads`, `up`, `stopped` (cleanly) or `down`.
    state: &'static str,
    /// When the member entered this state; null until that is recorded.
    since_wall_ms: Option<u64>,
    /// The URL of the member's web page, without a scheme.
    page: Option<String>,
    /// The number of committed log entries that the member hasn't applied yet.
    behind_entries: Option<u64>,
    sync_p99_ms: Option<f64>,
    disk_total_bytes: Option<u64>,
    /// When the member last checked its files for damage.
    files_checked_wall_ms: Option<u64>,
    /// How often it has found damage since its start.
    damage_findings: Option<u64>,
    /// How often it has repaired its files since its start.
    damage_repairs: Option<u64>,
    /// The member's setting; null if it doesn't answer.
    leader_priority: Option<u32>,
}

pub fn nodes(
    leader: Option<u64>,
    statuses: &[MemberStatus],
    roster: &Roster,
    checks: &BTreeMap<u64, FileChecks>,
    priorities: &BTreeMap<u64, u32>,
) -> Vec<Node> {
    let committed = statuses.iter().map(|status| status.committed_index).max().unwrap_or(0);
    let node = |status: &MemberStatus| {
        let id = id_of(status);
        let record = roster.members.get(&id);
        let recorded = record.and_then(|record| record.states.back().copied());
        let state = match (status.reachable, recorded) {
            (true, _) if leader == Some(id) => MemberState::Leads,
            (true, _) => MemberState::Up,
            (false, Some((_, MemberState::Stopped))) => MemberState::Stopped,
            (false, _) => MemberState::Down,
        };
        let checks = checks.get(&id);
        Node {
            id,
            state: state_name(state),
            since_wall_ms: recorded.filter(|(_, recorded)| *recorded == state).map(|(wall_ms, _)| wall_ms),
            page: status.member.as_ref().and_then(|member| neighbours::page_of(&member.client_address)),
            behind_entries: status.reachable.then(|| committed.saturating_sub(status.applied_index)),
            sync_p99_ms: record.filter(|_| status.reachable).and_then(|record| record.sync_p99_ms),
            disk_total_bytes: record.and_then(|record| record.disk_total_bytes),
            files_checked_wall_ms: checks.map(|checks| checks.checked_wall_ms),
            damage_findings: checks.map(|checks| checks.findings),
            damage_repairs: checks.map(|checks| checks.repairs),
            leader_priority: priorities.get(&id).copied(),
        }
    };
    statuses.iter().map(node).collect()
}
