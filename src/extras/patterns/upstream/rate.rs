//! Claims and releases this process's parts of the fleet's rate. The rate is divided into up to 100
//! equal parts, and each part is a claim on a semaphore with 100 permits.
//!
//! A rate of N calls a second, with N below 100, has only N parts, so that each part is worth at
//! least one call a second. Only the N oldest claims then count as parts.
//!
//! Invariant: a process lowers its token bucket's rate before it releases a claim. It raises the
//! rate only after the watch shows that a new claim counts. A claim never moves back in the queue.

use std::{collections::BTreeMap, future::poll_fn, task::Poll, time::Duration};

use futures::{FutureExt as _, future::BoxFuture};
use ringfence_client::{LockGuard, Result, Session, Token};
use tokio::time::{Instant, sleep_until};

use super::{
    records::{RATE, part_record},
    state::{Shared, Source, tick},
};
use crate::service::RETRY_PAUSE;

const PARTS_MAX: u32 = 100;
/// How often a process compares its parts with its actual call rate.
const REVIEW: Duration = Duration::from_secs(2);
/// If there are more processes than parts, each process keeps its part for this long, and then
/// queues again.
const TURN: Duration = Duration::from_secs(3);

struct Keeper<'a> {
    shared: &'a Shared,
    session: &'a Session,
    per_second: u32,
    /// The number of parts that the fleet's rate is divided into.
    parts: usize,
    held: BTreeMap<Token, LockGuard>,
    pending: Vec<BoxFuture<'static, Result<LockGuard>>>,
    wanted: usize,
    short_at: Instant,
    reviewed_at: Instant,
    /// Since when this process has held a claim that counts as a part. `None` if it holds no such
    /// claim.
    holding_since: Option<Instant>,
}

/// The claims on the semaphore, as the watch shows them.
struct Queue {
    /// The number of parts, and so the number of claims that count. During a deployment that
    /// changes the rate, the lower rate applies.
    parts: usize,
    /// The fencing tokens of the claims that count as parts, in order.
    counting: Vec<Token>,
    /// For each other process, its number of claims, including claims that are still waiting.
    others: Vec<usize>,
    has_own_claim: bool,
}

/// Claims and releases parts until the future is dropped.
pub(super) async fn keep_parts(shared: &Shared, session: &Session, per_second: u32) {
    let (now, parts) = (Instant::now(), per_second.min(PARTS_MAX) as usize);
    let mut keeper = Keeper {
        shared,
        session,
        per_second,
        parts,
        held: BTreeMap::new(),
        pending: Vec::new(),
        wanted: parts.div_ceil(10),
        short_at: now,
        reviewed_at: now,
        holding_since: None,
    };
    let mut next_tick = now;
    loop {
        tokio::select! {
            biased;
            () = sleep_until(next_tick) => {
                keeper.rebalance();
                next_tick = Instant::now() + tick(session);
            }
            granted = next_grant(&mut keeper.pending) => match granted {
                Ok(guard) => {
                    keeper.held.insert(guard.token(), guard);
                    shared.state.lock().refusal = None;
                }
                Err(error) => {
                    shared.answered(Source::Session, Err(error.clone()));
                    shared.refused(error);
                    keeper.wanted = keeper.held.len() + 1;
                    next_tick = Instant::now() + RETRY_PAUSE;
                }
            },
            () = shared.parts_changed.notified() => {}
        }
        keeper.set_rate(&keeper.queue());
    }
}

async fn next_grant(pending: &mut Vec<BoxFuture<'static, Result<LockGuard>>>) -> Result<LockGuard> {
    poll_fn(|context| {
        for index in 0..pending.len() {
            if let Poll::Ready(granted) = pending[index].poll_unpin(context) {
                drop(pending.remove(index));
                return Poll::Ready(granted);
            }
        }
        Poll::Pending
    })
    .await
}

impl Keeper<'_> {
    fn queue(&self) -> Queue {
        let records = self.shared.records.lock();
        let parts = records.lowest_rate().map_or(self.parts, |rate| self.parts.min(rate as usize));
        let (mut counting, mut by_session) = (Vec::new(), BTreeMap::new());
        for claim in records.claims(RATE) {
            counting.push(claim.create_revision);
            *by_session.entry(claim.session).or_insert(0) += 1;
        }
        counting.sort_unstable();
        counting.truncate(parts);
        let has_own_claim = by_session.remove(&Some(self.session.id())).is_some();
        Queue { parts, counting, others: by_session.into_values().collect(), has_own_claim }
    }

    fn rate_of(&self, parts: usize) -> f64 {
        f64::from(self.per_second) * parts as f64 / self.parts as f64
    }

    fn set_rate(&mut self, queue: &Queue) {
        let now = Instant::now();
        let usable = self.held.keys().filter(|token| queue.counting.binary_search(token).is_ok()).count();
        self.holding_since = (usable > 0).then(|| self.holding_since.unwrap_or(now));
        self.shared.state.lock().bucket.set_rate(self.rate_of(usable), now);
        if queue.has_own_claim {
            self.shared.answered(Source::Session, Ok(()));
        }
        self.shared.changed.notify_waiters();
    }

    fn rebalance(&mut self) {
        let queue = self.queue();
        self.held.retain(|_, guard| !self.shared.records.lock().has_lost(guard.claim()));
        if self.reviewed_at.elapsed() >= REVIEW {
            self.review(&queue);
        }
        if std::mem::take(&mut self.shared.state.lock().bucket.was_short) {
            self.short_at = Instant::now();
            self.wanted = self.wanted.max(self.held.len() * 2).max(1);
        }
        let is_crowded = queue.others.len() >= queue.parts;
        if is_crowded && self.holding_since.is_some_and(|since| since.elapsed() >= TURN) {
            self.wanted = 0;
        } else if !is_crowded {
            self.wanted = self.wanted.max(1);
        }
        let target = self.wanted.min(fair_share(queue.parts, &queue.others));
        self.pending.truncate(target.saturating_sub(self.held.len()));
        let released: Vec<_> = (target..self.held.len()).filter_map(|_| self.held.pop_last()).collect();
        self.set_rate(&queue);
        drop(released);
        for _ in self.held.len() + self.pending.len()..target {
            let lock = self.shared.lock(RATE, self.session).permits(PARTS_MAX);
            self.pending.push(lock.value(part_record(self.per_second)).acquire().boxed());
        }
    }

    /// Gives up unused parts if no part is free, so that one busy process can have most of the
    /// rate.
    fn review(&mut self, queue: &Queue) {
        let taken = std::mem::take(&mut self.shared.state.lock().bucket.taken);
        let used = taken as f64 / self.reviewed_at.elapsed().as_secs_f64() / self.rate_of(1);
        self.reviewed_at = Instant::now();
        if !queue.others.is_empty() && queue.counting.len() == queue.parts && self.short_at.elapsed() >= REVIEW {
            self.wanted = self.wanted.min(((used * 1.5).ceil() as usize).max(self.held.len() / 2).max(1));
        }
        if self.pending.is_empty() {
            let mut strays = self.shared.own_claims(RATE, self.session);
            strays.retain(|token| !self.held.contains_key(token));
            self.shared.release_strays(RATE, self.session, strays);
        }
    }
}

/// The most parts that a process may claim, by max-min fairness: processes that want only a few
/// parts get what they want, and the remaining parts are split evenly.
fn fair_share(parts: usize, others: &[usize]) -> usize {
    let fits = |share: &usize| share + others.iter().map(|claims| claims.min(share)).sum::<usize>() <= parts;
    (1..=parts).take_while(fits).last().unwrap_or(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn busy_processes_share_evenly_what_the_others_leave() {
        assert_eq!(fair_share(100, &[]), 100);
        assert_eq!(fair_share(100, &[7]), 93);
        assert_eq!(fair_share(100, &[100]), 50);
        assert_eq!(fair_share(100, &[10, 90]), 45);
        assert_eq!(fair_share(100, &[1; 150]), 1);
    }
}
