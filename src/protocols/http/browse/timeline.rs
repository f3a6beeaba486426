//! Shows the load, the members' states and the leaders on one time axis.

use std::time::Duration;

use ringfence_consensus::explain;
use ringfence_proto::{
    peer::{Motive, Takeover, TakeoverReason},
    v1::Period,
};
use ringfence_service::{
    Service,
    caller_view::Visible,
    proposer::wall_ms,
    timeline::{Load, MemberRecord, MemberState, Roster},
};
use schemars::JsonSchema;
use serde::Serialize;

/// The longest time that a timeline covers.
const LAST_MAX: Duration = Duration::from_secs(24 * 3600);
/// Maximum age of a sample that counts as current.
const NOW_MS: u64 = 60_000;

/// The cluster's recent history, as the answering member recorded it.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Timeline {
    from_wall_ms: u64,
    to_wall_ms: u64,
    /// When the answering member started. It has no samples from before then.
    started_wall_ms: u64,
    step_ms: u64,
    /// The samples, oldest first.
    samples: Vec<Sample>,
    /// The latest sample, which covers ten seconds.
    now: Option<Sample>,
    members: Vec<MemberLine>,
    /// The last 100 changes of leader, newest first.
    leaders: Vec<LeaderChange>,
    /// The outages in this time, oldest first.
    outages: Vec<Outage>,
}

/// A time of two seconds or more in which the cluster committed nothing.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Outage {
    from_wall_ms: u64,
    to_wall_ms: u64,
}

impl From<&Period> for Outage {
    fn from(&Period { from_wall_ms, to_wall_ms }: &Period) -> Self {
        Self { from_wall_ms, to_wall_ms }
    }
}

/// The whole cluster's load during one time step.
#[derive(Debug, Serialize, JsonSchema)]
struct Sample {
    /// The end of the step.
    wall_ms: u64,
    /// Writes per second, counted as new revisions.
    writes: f64,
    /// Reads per second.
    reads: f64,
    /// The 99th percentile of the time from proposing a log entry until the leader has applied it.
    /// Null if there were no entries.
    write_p99_ms: Option<f64>,
    sync_p99_ms: Option<f64>,
    /// The number of waiting claims, on the locks that the caller may see.
    waiting: Option<u64>,
}

impl From<Load> for Sample {
    fn from(Load { wall_ms, writes, reads, write_p99_ms, sync_p99_ms, waiting }: Load) -> Self {
        Self { wall_ms, writes, reads, write_p99_ms, sync_p99_ms, waiting }
    }
}

#[derive(Debug, Serialize, JsonSchema)]
struct MemberLine {
    id: u64,
    spans: Vec<StateSpan>,
}

#[derive(Debug, Serialize, JsonSchema)]
struct StateSpan {
    from_wall_ms: u64,
    to_wall_ms: u64,
    /// `leads`, `up`, `stopped` (cleanly) or `down`.
    state: &'static str,
}

#[derive(Debug, Serialize, JsonSchema)]
struct LeaderChange {
    wall_ms: u64,
    term: u64,
    leader: u64,
    previous: Option<u64>,
    /// `start`, `handover`, `shutdown`, `lost`, `reelected` or `unknown`.
    reason: &'static str,
    /// The reason in words.
    why: String,
    /// The time without a leader: from the previous leader's last message until the new leader had
    /// a quorum.
    pause_ms: Option<u64>,
    /// When this leadership ended, which is when the leaderless pause before the next leader began.
    /// Null for the newest leader.
    until_wall_ms: Option<u64>,
}

impl Timeline {
    pub fn of(visible: &Visible, service: &Service, last: Duration) -> Self {
        let roster = &service.roster();
        let (to_wall_ms, started_wall_ms) = (wall_ms(), visible.started_wall_ms());
        let from_wall_ms = to_wall_ms.saturating_sub(last.min(LAST_MAX).as_millis() as u64).max(started_wall_ms);
        let (step, samples) = visible.load(from_wall_ms, to_wall_ms);
        let line = |(id, member): (&u64, _)| MemberLine { id: *id, spans: spans(member, from_wall_ms, to_wall_ms) };
        Self {
            from_wall_ms,
            to_wall_ms,
            started_wall_ms,
            step_ms: step.as_millis() as u64,
            samples: samples.into_iter().map(Sample::from).collect(),
            now: visible.load(to_wall_ms.saturating_sub(NOW_MS), to_wall_ms).1.pop().map(Sample::from),
            members: roster.members.iter().map(line).collect(),
            leaders: leaders(roster),
            outages: service.outages(from_wall_ms).iter().map(Outage::from).collect(),
        }
    }
}

fn spans(member: &MemberRecord, from_ms: u64, to_ms: u64) -> Vec<StateSpan> {
    let ends = member.states.iter().skip(1).map(|(wall_ms, _)| *wall_ms).chain([to_ms]);
    let spans = member.states.iter().zip(ends).map(|(&(start_ms, state), to_wall_ms)| StateSpan {
        from_wall_ms: start_ms.max(from_ms),
        to_wall_ms,
        state: state_name(state),
    });
    spans.filter(|span| span.from_wall_ms <= span.to_wall_ms).collect()
}

pub fn state_name(state: MemberState) -> &'static str {
    match state {
        MemberState::Leads => "leads",
        MemberState::Up => "up",
        MemberState::Stopped => "stopped",
        MemberState::Down => "down",
    }
}

fn leaders(roster: &Roster) -> Vec<LeaderChange> {
    let mut next_pause_ms = None;
    let change = |takeover: &Takeover| {
        let Takeover { wall_ms, term, leader, previous, pause_ms, .. } = *takeover;
        let ((reason, why), previous) = (reason(takeover), (previous > 0).then_some(previous));
        let until_wall_ms = next_pause_ms.replace(wall_ms.saturating_sub(pause_ms.unwrap_or(0)));
        let until_wall_ms = until_wall_ms.map(|until_ms| until_ms.max(wall_ms));
        LeaderChange { wall_ms, term, leader, previous, reason, why, pause_ms, until_wall_ms }
    };
    roster.takeovers.values().rev().map(change).collect()
}

fn reason(takeover: &Takeover) -> (&'static str, String) {
    let previous = takeover.previous;
    let (reason, why) = match takeover.reason() {
        TakeoverReason::Start => ("start", "the cluster started".to_owned()),
        TakeoverReason::Handover => ("handover", format!("node {previous} handed over")),
        TakeoverReason::Shutdown => ("shutdown", format!("node {previous} was shut down")),
        TakeoverReason::Lost => ("lost", format!("node {previous} stopped answering")),
        TakeoverReason::Reelected => ("reelected", format!("node {previous} was elected again")),
        TakeoverReason::Unknown => ("unknown", "not recorded".to_owned()),
    };
    (reason, gave_way(takeover).map_or(why, |motive| format!("node {motive}")))
}

/// Names the previous leader and its motive, if it has told one that says more than the reason.
pub fn gave_way(takeover: &Takeover) -> Option<String> {
    let verb = match takeover.motive() {
        _ if takeover.previous == 0 || takeover.previous == takeover.leader => return None,
        Motive::Unknown | Motive::Stopping => return None,
        Motive::NoMajority | Motive::NoCommits => "gave way",
        _ => "handed over",
    };
    Some(format!("{} {verb}: {}", takeover.previous, explain(takeover.motive())))
}
