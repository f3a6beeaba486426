//! The part of the overview that depends on the caller's rights: counts, queues and stuck runs.

use std::sync::Arc;

use ringfence_core::inspect::QueueRef;
use ringfence_service::{Service, caller_view::Visible, proposer::wall_ms};
use schemars::JsonSchema;
use serde::Serialize;
use tokio::sync::Mutex;

use super::{
    findings::Finding,
    stuck_runs,
    trouble::{Kind, Severity},
};
use crate::{
    browse::{lock::LockRow, locks::waiting_since_wall_ms},
    reuse::Reused,
};

/// Maximum number of queues in a summary. Also the maximum number of findings about queues.
const QUEUES: usize = 10;
/// How many of the longest waits are compared with their lock's history, to find stuck queues.
const EXAMINED_MAX: usize = 100;
/// A queue counts as stuck when its first waiter has waited for at least `STUCK_MS`, and also for
/// at least `STUCK_HOLDS` times the lock's usual hold time.
const STUCK_MS: u64 = 10 * 60 * 1000;
const STUCK_HOLDS: u64 = 10;

/// The numbers of locks, sessions and keys that the caller may see.
#[derive(Clone, Debug, Default, Serialize, JsonSchema)]
pub struct Counts {
    /// The number of locks, including elections.
    locks: usize,
    elections: usize,
    sessions: usize,
    /// The number of keys, not counting claims.
    keys: usize,
    /// The number of claims that wait for locks, not counting candidates in elections.
    waiting: usize,
}

#[derive(Clone, Default)]
pub struct Summary {
    pub counts: Counts,
    pub queues: Vec<LockRow>,
    pub stuck: Vec<Finding>,
}

/// Reuses summaries, so that many open pages cost as much as one.
#[derive(Default)]
pub struct Summaries {
    reused: Arc<Reused<(), Summary>>,
    /// Held during a search, so that other requests wait for its result.
    turn: Arc<Mutex<()>>,
}

impl Summaries {
    /// Returns the caller's summary, or `None` if the caller's credentials are invalid or this
    /// member is overloaded.
    pub async fn of(&self, caller: &Service) -> Option<Summary> {
        let turn = self.turn.clone().lock_owned().await;
        if let Some(summary) = self.reused.get(&caller.permissions().ok()?, &()) {
            return Some(summary);
        }
        let reused = self.reused.clone();
        let search = move |visible: &Visible| {
            // The search goes on if its request is dropped.
            let _turn = turn;
            reused.search(visible.permissions(), &(), || summarize(visible))
        };
        caller.survey(search).await.ok()
    }
}

fn summarize(visible: &Visible) -> Summary {
    let mut counts = Counts { sessions: visible.count_sessions(), keys: visible.count_keys(), ..Counts::default() };
    for queue in visible.locks() {
        counts.locks += 1;
        counts.elections += usize::from(visible.is_election(queue.name));
    }
    let mut queued = Vec::new();
    for queue in visible.contended_locks().filter(|queue| !visible.is_election(queue.name)) {
        if let Some(since_ms) = waiting_since_wall_ms(queue) {
            counts.waiting += queue.waiting();
            queued.push((since_ms, queue));
        }
    }
    queued.sort_by_key(|(since_ms, _)| *since_ms);
    let queues = queued.iter().take(QUEUES).filter_map(|(_, queue)| LockRow::find(visible, queue.name)).collect();
    let stuck = queued.iter().take(EXAMINED_MAX).filter(|(since_ms, queue)| {
        is_stuck(wall_ms().saturating_sub(*since_ms), || visible.history_of(queue.name).usual_hold_ms())
    });
    let stuck = stuck.take(QUEUES).filter_map(|(since_ms, queue)| finding(visible, *queue, *since_ms));
    Summary { counts, queues, stuck: stuck.chain(stuck_runs::findings(visible)).collect() }
}

fn is_stuck(waited_ms: u64, usual_hold_ms: impl FnOnce() -> Option<u64>) -> bool {
    waited_ms >= STUCK_MS && usual_hold_ms().is_none_or(|usual_ms| waited_ms / STUCK_HOLDS >= usual_ms)
}

fn finding(visible: &Visible, queue: QueueRef<'_>, since_wall_ms: u64) -> Option<Finding> {
    let lock = LockRow::find(visible, queue.name)?;
    let verb = if queue.waiting() == 1 { "waits" } else { "wait" };
    let lease = match visible.session(queue.claims().next()?.session) {
        Some(session) if visible.renewed_ms_ago(session) >= session.ttl_ms / 3 * 2 => {
            ", and is late in renewing its lease"
        }
        // The lease clock stands still in an outage, so a young lease doesn't prove a live holder.
        _ => "",
    };
    Some(Finding {
        kind: Kind::Queue,
        severity: Severity::Warning,
        title: format!("{} {verb} for {}", queue.waiting(), String::from_utf8_lossy(queue.name)),
        detail: format!("{} holds it{lease}.", lock.holder.client),
        since_wall_ms,
        node: None,
        lock: Some(lock),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queue_is_stuck_after_ten_minutes_and_ten_usual_holds() {
        let stuck = |waited: u64, usual: Option<u64>| is_stuck(waited * 60_000, || usual.map(|usual| usual * 60_000));
        assert!(stuck(10, None) && stuck(10, Some(1)) && stuck(40, Some(4)));
        assert!(!stuck(9, None) && !stuck(9, Some(0)) && !stuck(39, Some(4)));
    }
}
