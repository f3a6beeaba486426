//! Renewals. One that comes alone leaves at once, and those that come while it is on its way leave
//! together when it has arrived.
//!
//! Where there are many sessions, renewals are gathered for longer: up to a tenth of the smallest
//! TTL. So a few clients are answered within two rounds through the log, and ten thousand cost no
//! more than two entries a second.

use std::{collections::HashMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use ringfence_core::{
    Caller, Command, Refusal, Reply, Request, SessionId, limits,
    query::{Stats, StatsAnswer},
};
use tokio::{
    sync::{Notify, Semaphore, oneshot},
    time::{Instant, sleep, timeout},
};

use super::{WriteError, dispatch::submit, group::Asker, inner::Inner};

/// Below it, gathering the renewals of many sessions gains nothing.
const WINDOW_MS_MIN: u64 = 20;
/// Above it, entries are so rare that they cost nothing.
const WINDOW_MS_MAX: u64 = 500;
/// From so many sessions on, renewals are gathered for the whole window. Fewer make few entries
/// anyway, and wait for a part of it.
const SESSIONS_MANY: u64 = 1000;
/// Ids in one request: a quarter of what fits into an entry's bytes, and a few milliseconds of
/// `apply`.
const IDS_PER_REQUEST_MAX: usize = if limits::RENEWALS_MAX < 32_768 { limits::RENEWALS_MAX } else { 32_768 };
/// Ids that may wait: each session once, at the most that there can be.
const WAITING_IDS_MAX: usize = limits::SESSIONS_MAX;
/// Requests on the way at the same time, where one takes longer than renewals may wait for it. When
/// there is no leader the others wait here, gathered.
const UNDER_WAY_MAX: usize = 4;

/// For each id that was asked for, in order: the TTL in milliseconds, or `None` if the session
/// isn't alive.
pub type Renewed = Vec<Option<u64>>;

struct Asked {
    ids: Vec<SessionId>,
    /// Revision of the rules by which that is allowed.
    rules: u64,
    answer: oneshot::Sender<Result<Result<Renewed, Refusal>, WriteError>>,
}

#[derive(Default)]
struct Waiting {
    asked: Vec<Asked>,
    ids: usize,
}

/// The renewals that wait to leave.
#[derive(Default)]
pub(super) struct Renewals {
    waiting: Mutex<Waiting>,
    came: Notify,
}

impl Renewals {
    /// See [`super::Proposer::renew`].
    pub(super) async fn renew(&self, ids: Vec<SessionId>, rules: u64) -> Result<Result<Renewed, Refusal>, WriteError> {
        let (answer, receiver) = oneshot::channel();
        {
            let mut waiting = self.waiting.lock();
            if waiting.ids + ids.len() > WAITING_IDS_MAX {
                return Err(WriteError::Overloaded { retry_after_ms: WINDOW_MS_MAX });
            }
            waiting.ids += ids.len();
            waiting.asked.push(Asked { ids, rules, answer });
        }
        self.came.notify_one();
        receiver.await.unwrap_or(Err(WriteError::Stopping))
    }

    fn take(&self) -> Vec<Asked> {
        let mut waiting = self.waiting.lock();
        waiting.ids = 0;
        std::mem::take(&mut waiting.asked)
    }

    fn is_empty(&self) -> bool {
        self.waiting.lock().asked.is_empty()
    }
}

/// Runs as long as the server does.
pub(super) async fn run(inner: Arc<Inner>, renewals: Arc<Renewals>) {
    let slots = Arc::new(Semaphore::new(UNDER_WAY_MAX));
    let mut left: Option<Instant> = None;
    while !inner.stopping.is_stopping() {
        tokio::select! {
            biased;
            () = inner.stopping.wait() => break,
            () = renewals.came.notified() => {}
        }
        if renewals.is_empty() {
            continue;
        }
        let Waits { least, most } = Waits::now(&inner);
        let others = async {
            if left.is_some_and(|left| left.elapsed() < least) {
                sleep(least).await;
            }
            // All slots are free when nothing is on its way.
            drop(slots.acquire_many(UNDER_WAY_MAX as u32).await);
        };
        tokio::select! {
            biased;
            () = inner.stopping.wait() => break,
            // A slower request is overtaken.
            _ = timeout(most, others) => {}
        }
        let Ok(slot) = slots.clone().acquire_owned().await else {
            break;
        };
        left = Some(Instant::now());
        let asked = renewals.take();
        let inner = inner.clone();
        tokio::spawn(async move {
            renew(&inner, asked).await;
            drop(slot);
        });
    }
    // Dropping the senders answers the remaining callers.
    drop(renewals.take());
}

/// How long renewals wait that come soon after others.
struct Waits {
    /// For more of them.
    least: Duration,
    /// In all. `docs/guarantees.md` has it in the bound of leases, as the renewal window.
    most: Duration,
}

impl Waits {
    fn now(inner: &Inner) -> Self {
        let StatsAnswer { ttl_min_ms, sessions, .. } = inner.replica.read(&Stats).unwrap_or_default();
        let most_ms = (ttl_min_ms.unwrap_or(limits::TTL_MS_MIN) / 10).clamp(WINDOW_MS_MIN, WINDOW_MS_MAX);
        let least_ms = most_ms * sessions.min(SESSIONS_MANY) / SESSIONS_MANY;
        Self { least: Duration::from_millis(least_ms), most: Duration::from_millis(most_ms) }
    }
}

/// Renews all these, and answers each who asked.
async fn renew(inner: &Arc<Inner>, asked: Vec<Asked>) {
    let mut ids: Vec<SessionId> = asked.iter().flat_map(|asked| asked.ids.iter().copied()).collect();
    ids.sort_unstable();
    ids.dedup();
    // If the oldest that somebody was let through by are still the newest, all were.
    let rules = asked.iter().map(|asked| asked.rules).min().unwrap_or_default();
    let by = (rules > 0).then(|| Caller { rules, ..Caller::default() });
    let requests = ids
        .chunks(IDS_PER_REQUEST_MAX)
        .map(|ids| Request { by: by.clone(), ..Command::RenewSessions { ids: ids.to_vec() }.into() })
        .collect();
    match submit(inner, requests, Asker::NOBODY, Vec::new()).await {
        Ok(replies) => {
            let changed =
                replies.iter().find_map(|reply| reply.as_ref().err().filter(|refusal| by_rules(refusal)).cloned());
            let ttls = collect(&ids, replies);
            for Asked { ids, answer, .. } in asked {
                let renewed: Option<Renewed> = ids.iter().map(|id| ttls.get(id).copied()).collect();
                let _ = answer.send(match (renewed, &changed) {
                    (Some(renewed), _) => Ok(Ok(renewed)),
                    (None, Some(changed)) => Ok(Err(changed.clone())),
                    (None, None) => Err(WriteError::Unknown),
                });
            }
        }
        Err(error) => {
            for Asked { answer, .. } in asked {
                let _ = answer.send(Err(error.clone()));
            }
        }
    }
}

fn by_rules(refusal: &Refusal) -> bool {
    matches!(refusal, Refusal::RulesChanged { .. })
}

fn collect(ids: &[SessionId], replies: super::Replies) -> HashMap<SessionId, Option<u64>> {
    let mut ttls = HashMap::with_capacity(ids.len());
    for (ids, reply) in ids.chunks(IDS_PER_REQUEST_MAX).zip(replies) {
        if let Ok(Reply::SessionsRenewed(renewed)) = reply {
            ttls.extend(ids.iter().copied().zip(renewed));
        }
    }
    ttls
}
