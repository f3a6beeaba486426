//! Sends queued writes: the leader proposes them, and a follower forwards them.
//!
//! Each lane has one *runner* task, and starts a few more while its queue holds more writes than
//! fit into one entry. A runner takes as many writes as fit into an entry, sends them and waits for
//! the outcome. The runner exits when the queue is empty. So a lone write is sent at once, and the
//! writes that arrive meanwhile form the next batch. If many clients write again as soon as they
//! are answered, the runner briefly waits for their next writes
//! ([`ringfence_replica::BatchDelay`]).
//!
//! After a leader change, a new runner takes over the queue. So only the batch that is already in
//! flight has to wait for the old leader's answer.

use std::{pin::pin, sync::Arc, time::Duration};

use ringfence_consensus::{ForwardError, Leadership, ProposeError};
use ringfence_core::{Entry, Request};
use ringfence_metrics::{ENTRY_COMMIT, ENTRY_REQUESTS, WRITE_QUEUE};
use tokio::time::{Instant, sleep, sleep_until};

use super::{
    clock::{Clock, wall_ms},
    errors::WriteError,
    group::{Group, Origin, PATIENCE, Replies},
    inner::Inner,
    lanes::Kind,
    queue::Queue,
};
#[cfg(not(madsim))]
use crate::slow;
use crate::{limits::RETRY_AFTER_MS, trace::TraceSpan};

/// The pause before a retry, unless the leader changes sooner.
const BACK_OFF: Duration = Duration::from_millis(25);
/// Minimum timeout for a forwarded batch, so that it doesn't time out right after it is sent.
const FORWARD_TIME_MIN: Duration = Duration::from_millis(200);

/// The current destination of writes.
enum Way {
    /// This node is the leader, and has started its clock.
    Here(Arc<Clock>),
    /// Another member, with this id, is the leader.
    There(u64),
}

/// The outcome of a batch.
enum Fate {
    /// The batch was applied. The fields are the replies, and the number of callers that the batch
    /// unblocks.
    Done(Replies, usize),
    /// The batch was certainly not applied.
    NotDone,
    /// The batch may have been applied.
    Unknown,
    Stopped,
}

/// Queues requests for one entry, and waits for their replies.
pub(super) async fn submit(
    inner: &Arc<Inner>,
    requests: Vec<Request>,
    origin: Origin,
    spans: Vec<TraceSpan>,
) -> Result<Replies, WriteError> {
    if inner.stopping.is_stopping() {
        return Err(WriteError::Stopping);
    }
    if inner.node().is_none() {
        return Err(WriteError::NoLeader);
    }
    if requests.is_empty() {
        return Ok(Vec::new());
    }
    let kind = Kind::of(&requests, &inner.replica, inner.any_clock().is_some());
    let (answer, receiver) = tokio::sync::oneshot::channel();
    let group = Group { spans, ..Group::new(requests, origin, PATIENCE, answer) };
    for refused in inner.lanes.of(kind).queue.push(group) {
        refused.answer(Err(WriteError::Overloaded { retry_after_ms: RETRY_AFTER_MS }));
    }
    begin(inner, kind);
    // The sender is dropped without an answer only if the runtime shuts down.
    receiver.await.unwrap_or(Err(WriteError::Unknown))
}

/// Starts a runner for this lane, unless the lane already has enough runners.
fn begin(inner: &Arc<Inner>, kind: Kind) {
    if inner.lanes.of(kind).begin_runner() {
        tokio::spawn(run(inner.clone(), kind));
    }
}

/// Sends batches from this lane until the lane has no more work for this runner.
async fn run(inner: Arc<Inner>, kind: Kind) {
    let lane = inner.lanes.of(kind);
    while !lane.end_runner() {
        lane.queue.assemble().await;
        let Some((way, seen)) = way(&inner, &lane.queue).await else { continue };
        if let Some(end) = inner.pauses.catch_up_end() {
            sleep_until(end).await;
            continue;
        }
        let batch = gather(&inner, kind, &way);
        if !batch.is_empty() && carry(&inner, kind, &way, &seen, batch).await {
            return;
        }
    }
}

/// Sends a batch and handles its outcome. Returns true if the leadership changed meanwhile; the
/// lane has then replaced this runner.
async fn carry(inner: &Arc<Inner>, kind: Kind, way: &Way, seen: &Leadership, batch: Vec<Group>) -> bool {
    let lane = inner.lanes.of(kind);
    let (fate, overtaken) = {
        let mut sent = pin!(send(inner, way, &batch));
        tokio::select! {
            biased;
            fate = &mut sent => (fate, false),
            () = changed(inner, seen) => {
                lane.leave_runner();
                begin(inner, kind);
                // Stop waiting if this member is cut off, because the leader's answer can't reach
                // it then.
                let fate = tokio::select! {
                    biased;
                    fate = sent => fate,
                    () = inner.consensus.until(|now| now.cut_off), if matches!(way, Way::There(_)) => Fate::Unknown,
                };
                (fate, true)
            }
        }
    };
    settle(inner, &lane.queue, batch, fate).await;
    if overtaken {
        // Start a runner if needed: `settle` may have requeued writes.
        begin(inner, kind);
    }
    overtaken
}

/// Waits until the leadership differs from `seen`.
async fn changed(inner: &Inner, seen: &Leadership) {
    match inner.node() {
        Some(node) => drop(node.leadership_changed(seen).await),
        None => std::future::pending().await,
    }
}

/// Waits until there is a leader to send writes to, and fails the writes that time out meanwhile.
/// Returns `None` if no writes are left.
async fn way(inner: &Inner, queue: &Queue) -> Option<(Way, Leadership)> {
    loop {
        // Register before checking, so that the notification isn't missed if the clock starts right
        // after the check.
        let mut clock_started = std::pin::pin!(inner.clock_started.notified());
        clock_started.as_mut().enable();
        if inner.stopping.is_stopping() {
            answer_all(queue.take_where(|_| true), &WriteError::Stopping);
            return None;
        }
        let node = inner.node()?;
        let seen = node.leadership();
        if seen.is_me {
            if let Some(clock) = inner.clock(seen.term) {
                return Some((Way::Here(clock), seen));
            }
        } else {
            // This node isn't the leader. Fail the writes that were forwarded to it, so that their
            // senders find the new leader. If this node is cut off, it won't find a leader either,
            // so fail its own writes too.
            answer_all(queue.take_where(|group| group.is_forwarded() || seen.cut_off), &WriteError::NoLeader);
            if let Some(leader) = seen.leader {
                return Some((Way::There(leader), seen));
            }
        }
        let now = Instant::now();
        answer_all(queue.take_where(|group| group.deadline <= now), &WriteError::NoLeader);
        let deadline = queue.next_deadline()?;
        tokio::select! {
            biased;
            () = inner.stopping.wait() => {}
            () = clock_started => {}
            _ = node.leadership_changed(&seen) => {}
            () = sleep_until(deadline) => {}
        }
    }
}

/// Takes the next batch. Groups that have timed out or were abandoned get an error. So do groups
/// that another member forwarded, if they would have to be forwarded again.
fn gather(inner: &Inner, kind: Kind, way: &Way) -> Vec<Group> {
    let now = Instant::now();
    let waited = WRITE_QUEUE.row(match kind {
        Kind::Lease => "lease",
        Kind::Release | Kind::Claim => "claim",
        Kind::Data => "data",
    });
    let mut batch = Vec::new();
    for group in inner.lanes.of(kind).queue.gather() {
        let stranded = group.is_forwarded() && matches!(way, Way::There(_));
        if stranded || group.deadline <= now || group.is_abandoned(&inner.pauses, now) {
            group.answer(Err(WriteError::NoLeader));
        } else {
            // Derive the time in the queue from the deadline, which is the arrival time plus
            // `PATIENCE`.
            waited.took(PATIENCE.saturating_sub(group.deadline - now));
            batch.push(group);
        }
    }
    batch
}

async fn send(inner: &Inner, way: &Way, batch: &[Group]) -> Fate {
    let Some(node) = inner.node() else {
        return Fate::Stopped;
    };
    let requests: Vec<_> = batch.iter().flat_map(|group| group.requests.iter().cloned()).collect();
    let count = requests.len();
    let fate = match way {
        Way::Here(clock) => {
            let mut admitted = inner.quota.admit(requests);
            let requests = std::mem::take(&mut admitted.requests);
            if requests.is_empty() {
                return Fate::Done(admitted.replies(Vec::new()), count);
            }
            ENTRY_REQUESTS.add(requests.len() as u64);
            let begun = Instant::now();
            let entry = Entry { clock_ms: clock.now_ms(), wall_ms: wall_ms(), requests };
            #[cfg(madsim)]
            inner.replica.foresee(&entry);
            match node.propose(entry).await {
                Ok(proposed) => {
                    let time = begun.elapsed();
                    ENTRY_COMMIT.took(time);
                    #[cfg(not(madsim))]
                    note_times(inner, batch, begun, time, slow::Way::Here(proposed.index));
                    Fate::Done(admitted.replies(proposed.replies), proposed.unblocked)
                }
                Err(ProposeError::NotLeader { .. }) => Fate::NotDone,
                Err(ProposeError::Unknown) => {
                    #[cfg(madsim)]
                    ringfence_probes::hit(ringfence_probes::marks::WRITE_WITHOUT_QUORUM);
                    admitted.outcome_unknown();
                    Fate::Unknown
                }
                Err(ProposeError::Stopped) => Fate::Stopped,
            }
        }
        Way::There(leader) => {
            let last = batch.iter().map(|group| group.deadline).max().unwrap_or_else(Instant::now);
            let left = last.saturating_duration_since(Instant::now()).max(FORWARD_TIME_MIN);
            // Planted mistake: time out too early, and resend writes that may have been applied.
            #[cfg(madsim)]
            let left = if ringfence_probes::plant!(ForwardedTwice) { left / 8 } else { left };
            #[cfg(madsim)]
            ringfence_probes::hooks::happened(ringfence_probes::hooks::Happening::WriteForwarded);
            #[cfg(not(madsim))]
            let begun = Instant::now();
            let spans = forwarded(batch);
            let traces = spans.iter().map(|span| span.trace().to_string()).collect();
            let answer = node.forward_propose(*leader, requests, traces, left).await;
            spans.into_iter().for_each(|span| span.record_forward(*leader));
            match answer {
                Ok(replies) => {
                    #[cfg(not(madsim))]
                    note_times(inner, batch, begun, begun.elapsed(), slow::Way::There(*leader));
                    #[cfg(madsim)]
                    ringfence_probes::hit(ringfence_probes::marks::WRITE_FORWARDED);
                    inner.acknowledged.note(&replies);
                    let unblocked = replies.len();
                    Fate::Done(replies, unblocked)
                }
                #[cfg(madsim)]
                Err(ForwardError::Unknown(_)) if ringfence_probes::plant!(ForwardedTwice) => Fate::NotDone,
                Err(ForwardError::NotLeader { .. } | ForwardError::Unreachable(_)) => Fate::NotDone,
                Err(ForwardError::Unknown(_)) => Fate::Unknown,
            }
        }
    };
    match fate {
        // If the number of replies is wrong, the replies can't be matched to their callers.
        Fate::Done(replies, _) if replies.len() != count => Fate::Unknown,
        fate => fate,
    }
}

/// Starts a forwarding span in each trace of the batch.
fn forwarded(batch: &[Group]) -> Vec<TraceSpan> {
    let spans = batch.iter().flat_map(|group| &group.spans);
    spans.filter_map(|span| span.trace().span(std::time::Instant::now())).collect()
}

/// Records a batch's queue and commit times in its traces, and logs slow writes.
#[cfg(not(madsim))]
fn note_times(inner: &Inner, batch: &[Group], left: Instant, commit: Duration, way: slow::Way) {
    for group in batch {
        let queue = PATIENCE.saturating_sub(group.deadline - left);
        inner.slow.write(&group.requests, queue, commit, way);
        for span in &group.spans {
            match way {
                slow::Way::Here(entry) => span.record_entry(left.into_std(), commit, entry),
                slow::Way::There(_) => span.record_queue(left.into_std()),
            }
        }
    }
}

/// Answers a batch's callers, or requeues its writes where that is safe.
async fn settle(inner: &Inner, queue: &Queue, batch: Vec<Group>, fate: Fate) {
    match fate {
        Fate::Done(replies, unblocked) => {
            queue.answered(replies.len(), unblocked);
            let mut replies = replies.into_iter();
            for group in batch {
                let own: Replies = replies.by_ref().take(group.requests.len()).collect();
                group.answer(Ok(own));
            }
        }
        Fate::Stopped => answer_all(batch, &WriteError::Stopping),
        Fate::NotDone => {
            queue.put_back(batch);
            back_off(inner).await;
        }
        Fate::Unknown => {
            let now = Instant::now();
            let batch = batch.into_iter().map(|group| Group { maybe_done: true, ..group });
            let (again, over): (Vec<_>, Vec<_>) = batch.partition(|group| group.repeatable && group.deadline > now);
            answer_all(over, &WriteError::Unknown);
            if !again.is_empty() {
                queue.put_back(again);
                back_off(inner).await;
            }
        }
    }
}

async fn back_off(inner: &Inner) {
    let Some(node) = inner.node() else { return };
    let seen = node.leadership();
    tokio::select! {
        biased;
        () = inner.stopping.wait() => {}
        _ = node.leadership_changed(&seen) => {}
        () = sleep(BACK_OFF) => {}
    }
}

fn answer_all(groups: Vec<Group>, error: &WriteError) {
    for group in groups {
        group.answer(Err(error.clone()));
    }
}
