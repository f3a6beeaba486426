//! Merges the events about members, leaders and locks into one list.

use std::cmp::Reverse;

use ringfence_proto::{
    peer::{Takeover, TakeoverReason},
    v1::{LockHistoryResponse, Period, RecordedHold},
};
use ringfence_service::{
    lock_history::{cause, length_s},
    timeline::{MemberChange, MemberEvent, Roster},
};
use schemars::JsonSchema;
use serde::Serialize;

use super::holds::unless_empty;
use crate::shapes::Name;

/// One page of events, newest first.
#[derive(Debug, Serialize, JsonSchema)]
pub struct RecentEvents {
    events: Vec<RecentEvent>,
    /// Whether there are older events.
    more: bool,
}

#[derive(Debug, Default, Serialize, JsonSchema)]
struct RecentEvent {
    wall_ms: u64,
    /// The kind of event. For members: `leader`, `member_down`, `member_stopped`, `member_up`,
    /// `member_restarted`, `member_added` or `member_removed`. For locks: `forced`, `removed` (a
    /// waiter was removed by force), `expired`, `gave_up`, `closed` (by an operator) or
    /// `interrupted` (released after a long outage). For the cluster: `outage`.
    kind: &'static str,
    /// The event in words.
    text: String,
    /// The user who acted.
    by: Option<String>,
    reason: Option<String>,
    node: Option<u64>,
    lock: Option<Name>,
    token: Option<u64>,
}

enum Source<'a> {
    Member(&'a MemberEvent),
    Leader(&'a Takeover),
    Lock(&'a RecordedHold),
    Outage(&'a Period),
}

impl RecentEvents {
    pub fn of(losses: &LockHistoryResponse, roster: &Roster, offset: usize, limit: usize) -> Self {
        let members = roster.events.iter().map(|event| (event.wall_ms, Source::Member(event)));
        let leaders = roster.takeovers.values().map(|takeover| (takeover.wall_ms, Source::Leader(takeover)));
        let locks = losses.holds.iter().rev().map(|hold| (hold.ended_wall_ms, Source::Lock(hold)));
        let outages = losses.outages.iter().map(|outage| (outage.from_wall_ms, Source::Outage(outage)));
        let mut all: Vec<_> = members.chain(leaders).chain(outages).chain(locks).collect();
        // Reverse before the stable sort, so that events of the same millisecond also come newest
        // first.
        all.reverse();
        all.sort_by_key(|(wall_ms, _)| Reverse(*wall_ms));
        let events = all.iter().skip(offset).take(limit).map(|(_, source)| match source {
            Source::Member(event) => of_member(event),
            Source::Leader(takeover) => of_leader(takeover),
            Source::Lock(hold) => of_lock(hold),
            Source::Outage(outage) => of_outage(outage),
        });
        Self { events: events.collect(), more: all.len() > offset.saturating_add(limit) }
    }
}

fn of_member(MemberEvent { wall_ms, node, change }: &MemberEvent) -> RecentEvent {
    let (kind, verb) = match change {
        MemberChange::Down => ("member_down", "went down"),
        MemberChange::Stopped => ("member_stopped", "was shut down"),
        MemberChange::Up => ("member_up", "is up again"),
        MemberChange::Restarted(_) => ("member_restarted", "restarted"),
        MemberChange::Added => ("member_added", "was added"),
        MemberChange::Removed => ("member_removed", "was removed"),
    };
    let text = match change {
        MemberChange::Restarted(Some(version)) => format!("Node {node} {verb}, now {version}"),
        _ => format!("Node {node} {verb}"),
    };
    RecentEvent { wall_ms: *wall_ms, kind, text, node: Some(*node), ..RecentEvent::default() }
}

fn of_leader(takeover: &Takeover) -> RecentEvent {
    let Takeover { wall_ms, leader, previous, pause_ms, .. } = *takeover;
    let rest = match (takeover.reason(), pause_ms) {
        (TakeoverReason::Handover, _) => format!(". Node {previous} handed over"),
        (TakeoverReason::Shutdown, _) => format!(". Node {previous} was shut down"),
        (TakeoverReason::Lost, Some(ms @ ..100)) => format!(", {ms} ms after node {previous} was lost"),
        (TakeoverReason::Lost, Some(ms)) => format!(", {:.1} s after node {previous} was lost", ms as f64 / 1000.0),
        (TakeoverReason::Lost, None) => format!(". Node {previous} was lost"),
        (TakeoverReason::Reelected, _) => " again".to_owned(),
        (TakeoverReason::Start | TakeoverReason::Unknown, _) => String::new(),
    };
    let rest = super::timeline::gave_way(takeover).map_or(rest, |motive| format!(". Node {motive}"));
    let text = format!("Node {leader} leads{rest}");
    RecentEvent { wall_ms, kind: "leader", text, node: Some(leader), ..RecentEvent::default() }
}

fn of_outage(outage: &Period) -> RecentEvent {
    let text = format!("Outage: the cluster committed nothing for {} s", length_s(outage));
    RecentEvent { wall_ms: outage.from_wall_ms, kind: "outage", text, ..RecentEvent::default() }
}

fn of_lock(hold: &RecordedHold) -> RecentEvent {
    let name = String::from_utf8_lossy(&hold.name);
    let client = &hold.holder;
    let is_waiter = hold.granted_wall_ms == 0;
    let by = unless_empty(&hold.by).filter(|_| (hold.lost && hold.ended != "gave_up") || is_waiter);
    let actor = by.as_deref().unwrap_or("An operator");
    let (kind, text) = match hold.ended.as_str() {
        _ if is_waiter => ("removed", format!("{actor} removed {client} from the queue of {name}")),
        "expired" => ("expired", format!("{client} lost {name}: {}", cause(hold))),
        "gave_up" => ("gave_up", format!("{client} lost {name}: {}", cause(hold))),
        _ if !hold.lost => {
            let seconds = hold.outage.as_ref().map_or(0, length_s);
            ("interrupted", format!("{client} may have lost {name} in an outage of {seconds} s"))
        }
        "closed" => ("closed", format!("{actor} closed the session of {client}, which lost {name}")),
        _ => ("forced", format!("{actor} released {name} by force")),
    };
    RecentEvent {
        wall_ms: hold.ended_wall_ms,
        kind,
        text,
        by,
        reason: unless_empty(&hold.reason),
        node: None,
        lock: Some(hold.name[..].into()),
        token: Some(hold.token),
    }
}
