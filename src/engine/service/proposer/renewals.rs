//! Batches session renewals. A lone renewal is sent at once, and those that arrive while it is in
//! flight form the next batch.
//!
//! With few sessions, a renewal therefore waits for at most two commits: the batch in flight, and
//! its own. With many sessions, renewals are collected for longer, in a *window* of up to a tenth
//! of the smallest TTL. Ten thousand clients then cause at most two log entries a second.
//!
//! A caller that waits for its one answer may have further leases to renew, so its renewal is
//! *prompt*: it ends the window, and waits only for a batch that is in flight. So callers that
//! renew in a tight loop cause no more entries than one caller that writes in a tight loop.

use std::{collections::HashMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use ringfence_core::{
    Caller, Command, Refusal, Reply, Request, SessionId, limits,
    query::{Stats, StatsAnswer},
};
use ringfence_replica::tunable;
use tokio::{
    sync::{Notify, Semaphore, oneshot},
    time::{Instant, sleep, sleep_until, timeout},
};

use super::{PATIENCE, Patience, WriteError, dispatch::submit, group::Origin, inner::Inner};

/// The minimum batching window. A shorter window would batch almost nothing.
const WINDOW_MS_MIN: u64 = 20;
/// The maximum batching window. At this length renewals cause so few entries that a longer window
/// gains nothing.
pub(crate) const WINDOW_MS_MAX: u64 = 500;
/// A prompt renewal waits for an unanswered batch until that batch is this old. Distant members
/// would otherwise double its latency.
pub(super) const PROMPT_GAP: Duration = Duration::from_millis(WINDOW_MS_MIN);
/// With this many sessions, renewals are gathered for the whole window. With fewer sessions the
/// wait is proportionally shorter, because they cause few entries anyway.
const SESSIONS_MANY: u64 = 1000;
/// Maximum number of session ids in one request. That many ids fill a quarter of an entry, and take
/// a few milliseconds to apply.
const IDS_PER_REQUEST_MAX: usize = if limits::RENEWALS_MAX < 32_768 { limits::RENEWALS_MAX } else { 32_768 };
/// Maximum number of queued ids: one for each possible session.
const WAITING_IDS_MAX: usize = limits::SESSIONS_MAX;
/// Maximum number of batches in flight. Batches overlap when one takes longer than the window, for
/// example while there is no leader. At this limit, further renewals wait in the queue.
const UNDER_WAY_MAX: usize = 4;

/// The result of a renewal, for each requested session in order: its TTL in milliseconds, or `None`
/// if the session isn't alive.
pub type Renewed = Vec<Option<u64>>;

type Outcome = Result<Result<Renewed, Refusal>, WriteError>;

/// How long a renewal may wait for others to join its batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Urgency {
    /// Until the window ends.
    #[default]
    Window,
    /// Until the previous batch is answered, or [`PROMPT_GAP`] old.
    Prompt,
    /// Not at all.
    Now,
}

struct Renewal {
    ids: Vec<SessionId>,
    /// The revision of the access rules that allowed the renewal.
    rules: u64,
    answer: oneshot::Sender<Outcome>,
}

#[derive(Default)]
struct Waiting {
    pending: Vec<Renewal>,
    ids: usize,
    /// The highest urgency among the pending renewals.
    urgency: Urgency,
}

/// The renewals that wait for the next batch.
#[derive(Default)]
pub(super) struct Renewals {
    waiting: Mutex<Waiting>,
    arrived: Notify,
    hurried: Notify,
}

impl Renewals {
    /// Renews sessions; see [`super::Proposer::renew`]. A batch has callers of any patience, so it
    /// fails as soon as the member is cut off, and the patient callers join a later one.
    pub(super) async fn renew(&self, inner: &Inner, ids: Vec<SessionId>, rules: u64, urgency: Urgency) -> Outcome {
        let began = Instant::now();
        let mut outcome = self.join_batch(ids.clone(), rules, urgency).await;
        while matches!(outcome, Err(WriteError::NoLeader | WriteError::Unknown)) && began.elapsed() < PATIENCE {
            if inner.stopping.run(inner.consensus.sit_out(patience(inner, &ids))).await != Some(true) {
                break;
            }
            let again = self.join_batch(ids.clone(), rules, Urgency::Now).await;
            if again.is_ok() || outcome != Err(WriteError::Unknown) {
                outcome = again;
            }
        }
        outcome
    }

    async fn join_batch(&self, ids: Vec<SessionId>, rules: u64, urgency: Urgency) -> Outcome {
        let (answer, receiver) = oneshot::channel();
        {
            let mut waiting = self.waiting.lock();
            if waiting.ids + ids.len() > WAITING_IDS_MAX {
                return Err(WriteError::Overloaded { retry_after_ms: WINDOW_MS_MAX });
            }
            waiting.ids += ids.len();
            waiting.pending.push(Renewal { ids, rules, answer });
        }
        self.arrived.notify_one();
        self.hurry(urgency);
        receiver.await.unwrap_or(Err(WriteError::Stopping))
    }

    /// Raises the urgency of the queued renewals.
    pub(super) fn hurry(&self, urgency: Urgency) {
        let mut waiting = self.waiting.lock();
        if !waiting.pending.is_empty() && waiting.urgency < urgency {
            waiting.urgency = urgency;
            self.hurried.notify_one();
        }
    }

    /// Waits until a queued renewal ends the window. `left` is when the previous batch was sent.
    async fn urgent(&self, left: Option<Instant>, slots: &Semaphore) {
        loop {
            let urgency = self.waiting.lock().urgency;
            match (urgency, left.filter(|left| left.elapsed() < PROMPT_GAP)) {
                (Urgency::Now, _) | (Urgency::Prompt, None) => return,
                (Urgency::Prompt, Some(left)) => tokio::select! {
                    biased;
                    () = all_answered(slots) => return,
                    () = sleep_until(left + PROMPT_GAP) => return,
                    () = self.hurried.notified() => {}
                },
                (Urgency::Window, _) => self.hurried.notified().await,
            }
        }
    }
}

/// Waits until no batch is in flight. Each batch holds one of the slots.
async fn all_answered(slots: &Semaphore) {
    drop(slots.acquire_many(UNDER_WAY_MAX as u32).await);
}

/// The running call's patience, as far as the shortest of these leases allows.
fn patience(inner: &Inner, ids: &[SessionId]) -> Patience {
    let (_, state) = inner.replica.state();
    ids.iter().filter_map(|id| Some(state.session_ref(*id)?.ttl_ms)).fold(Patience::current(), Patience::for_lease)
}

/// Sends the queued renewals in batches, until the server stops.
pub(super) async fn run(inner: Arc<Inner>, renewals: Arc<Renewals>) {
    let slots = Arc::new(Semaphore::new(UNDER_WAY_MAX));
    let mut left: Option<Instant> = None;
    while !inner.stopping.is_stopping() {
        tokio::select! {
            biased;
            () = inner.stopping.wait() => break,
            () = renewals.arrived.notified() => {}
        }
        if renewals.waiting.lock().pending.is_empty() {
            continue;
        }
        let (least, most) = waits(&inner);
        let others = async {
            if left.is_some_and(|left| left.elapsed() < least) {
                sleep(least).await;
            }
            all_answered(&slots).await;
        };
        tokio::select! {
            biased;
            () = inner.stopping.wait() => break,
            () = renewals.urgent(left, &slots) => {}
            // If the batch in flight is slow, wait for it no longer than the batching window.
            _ = timeout(most, others) => {}
        }
        let Ok(slot) = slots.clone().acquire_owned().await else {
            break;
        };
        left = Some(Instant::now());
        let pending = std::mem::take(&mut *renewals.waiting.lock()).pending;
        let inner = inner.clone();
        ringfence_replica::spawn(async move {
            renew(&inner, pending).await;
            drop(slot);
        });
    }
    // Dropping the queued renewals closes their channels, which gives their callers an error.
    *renewals.waiting.lock() = Waiting::default();
}

/// How long to delay a batch that closely follows the previous one. The shortest wait lets more
/// renewals join. The longest is the renewal window of `docs/guarantees.md`, which is part of the
/// bound on a lease's length.
pub(super) fn waits(inner: &Inner) -> (Duration, Duration) {
    let StatsAnswer { ttl_min_ms, sessions, .. } = inner.replica.read(&Stats).unwrap_or_default();
    let most_ms = (ttl_min_ms.unwrap_or(limits::TTL_MS_MIN) / 10).clamp(WINDOW_MS_MIN, WINDOW_MS_MAX);
    let least_ms = most_ms * sessions.min(SESSIONS_MANY) / SESSIONS_MANY;
    (Duration::from_millis(least_ms), Duration::from_millis(most_ms))
}

/// Proposes these renewals, and answers each caller.
async fn renew(inner: &Arc<Inner>, pending: Vec<Renewal>) {
    let mut ids: Vec<SessionId> = pending.iter().flat_map(|pending| pending.ids.iter().copied()).collect();
    ids.sort_unstable();
    ids.dedup();
    // Each renewal was checked against some revision of the access rules, and the batch carries the
    // oldest of these. Below level 6, the state refuses the batch unless that one is current.
    let rules = pending.iter().map(|pending| pending.rules).min().unwrap_or_default();
    let by = (rules > 0).then(|| Caller { rules, ..Caller::default() });
    let requests = ids
        .chunks(tunable("renewal-ids", IDS_PER_REQUEST_MAX))
        .map(|ids| Request { by: by.clone(), ..Command::RenewSessions { ids: ids.to_vec() }.into() })
        .collect();
    // A caller whose sessions aren't all in `ttls` gets `failure`.
    let (mut ttls, mut failure) = (HashMap::with_capacity(ids.len()), Err(WriteError::Unknown));
    match Patience::NONE.scope(submit(inner, requests, Origin::ANONYMOUS, Vec::new(), None)).await {
        Ok(replies) => {
            for (ids, reply) in ids.chunks(tunable("renewal-ids", IDS_PER_REQUEST_MAX)).zip(replies) {
                match reply {
                    Ok(Reply::SessionsRenewed(renewed)) => ttls.extend(ids.iter().copied().zip(renewed)),
                    Err(changed @ Refusal::RulesChanged { .. }) if failure.is_err() => failure = Ok(Err(changed)),
                    _ => {}
                }
            }
        }
        Err(error) => return pending.into_iter().for_each(|renewal| drop(renewal.answer.send(Err(error.clone())))),
    }
    for Renewal { ids, answer, .. } in pending {
        let renewed: Option<Renewed> = ids.iter().map(|id| ttls.get(id).copied()).collect();
        let _ = answer.send(renewed.map_or_else(|| failure.clone(), |renewed| Ok(Ok(renewed))));
    }
}
