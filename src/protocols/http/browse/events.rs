//! Merges the events about members, leaders and locks into one list.

use std::cmp::Reverse;

use ringfence_proto::peer::{Takeover, TakeoverReason};
use ringfence_service::{
    history::{Ending, Hold, MemberChange, MemberEvent, Roster},
    visible::Visible,
};
use schemars::JsonSchema;
use serde::Serialize;

use super::{client::Client, lock::unless_empty};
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
    /// waiter was removed by force) or `expired`.
    kind: &'static str,
    /// The event in words.
    text: String,
    /// The user who acted.
    by: Option<String>,
    reason: Option<String>,
    node: Option<u64>,
    lock: Option<Name>,
}

enum Source<'a> {
    Member(&'a MemberEvent),
    Leader(&'a Takeover),
    Lock(&'a Hold<Vec<u8>>),
}

impl RecentEvents {
    pub fn of(visible: &Visible, roster: &Roster, offset: usize, limit: usize) -> Self {
        let members = roster.events.iter().map(|event| (event.wall_ms, Source::Member(event)));
        let leaders = roster.takeovers.values().map(|takeover| (takeover.wall_ms, Source::Leader(takeover)));
        let locks = visible.incidents().map(|hold| (hold.ended_wall_ms, Source::Lock(hold)));
        let mut all: Vec<_> = members.chain(leaders).chain(locks).collect();
        // Reverse before the stable sort, so that events of the same millisecond also come newest
        // first.
        all.reverse();
        all.sort_by_key(|(wall_ms, _)| Reverse(*wall_ms));
        let events = all.iter().skip(offset).take(limit).map(|(_, source)| match source {
            Source::Member(event) => of_member(event),
            Source::Leader(takeover) => of_leader(takeover),
            Source::Lock(hold) => of_lock(hold),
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

fn of_lock(hold: &Hold<Vec<u8>>) -> RecentEvent {
    let (name, by) = (String::from_utf8_lossy(&hold.name), unless_empty(&hold.by));
    let client = Client::new(hold.session, &String::from_utf8_lossy(&hold.owner));
    let actor = by.as_deref().unwrap_or("An operator");
    let (kind, text) = match (hold.ending, hold.granted_wall_ms) {
        (Ending::Expired, _) => ("expired", format!("{client} lost {name}: its lease ran out")),
        (_, Some(_)) => ("forced", format!("{actor} released {name} by force")),
        (_, None) => ("removed", format!("{actor} removed {client} from the queue of {name}")),
    };
    let (reason, lock) = (unless_empty(&hold.reason), Some(hold.name[..].into()));
    RecentEvent { wall_ms: hold.ended_wall_ms, kind, text, by, reason, node: None, lock }
}
