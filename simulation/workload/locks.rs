//! Workers that contend for locks. A worker tries a lock once, waits for it, or gives up waiting.
//! After holding a lock, the worker releases it, drops its guard, or abandons it to expire.

use std::time::Duration;

use ringfence_client::{Claim, Client, HeldLock, Lock, LockGuard, LockMode, Op, Session, Txn};

use super::{
    Sharing, ended,
    keys::conditional,
    worker::{Attempts, Worker},
};
use crate::{
    history::{Action, Answer, Awaited, Ended, Mode},
    testbed,
};

/// The election whose leader is released by force, in a world without locks.
const ELECTION: &str = "e/0";

/// Returns the name of the lock with this number, from 0.
pub(super) fn name(number: usize) -> String {
    format!("l/{number}")
}

/// A lock to take, with its mode.
#[derive(Clone, Debug)]
pub(super) struct Wanted {
    pub(super) lock: String,
    pub(super) mode: Mode,
}

impl Wanted {
    pub(super) fn lock_mode(&self) -> LockMode {
        match self.mode {
            Mode::Exclusive => LockMode::Exclusive,
            Mode::Shared => LockMode::Shared,
            Mode::Permits(permits) => LockMode::Semaphore(permits),
        }
    }
}

/// A worker that takes locks. It often takes several in a row with one session, and then ends the
/// session.
pub(super) async fn locker(mut worker: Worker) {
    while !worker.stopped() {
        if worker.chance(0.15) {
            one_turn(&mut worker, None).await;
            worker.pause().await;
            continue;
        }
        let Some(session) = worker.open_session().await else {
            worker.pause().await;
            continue;
        };
        if some_turns(&mut worker, &session).await {
            worker.end_session(session).await;
        }
    }
}

/// Takes and gives up several locks in a row with one session. Returns false if the worker
/// abandoned the session along with the last lock.
async fn some_turns(worker: &mut Worker, session: &Session) -> bool {
    for _ in 0..worker.below(20) + 1 {
        if worker.stopped() || !session.is_valid() {
            break;
        }
        if !one_turn(worker, Some(session)).await {
            return false;
        }
        // Many callers take the next lock right after a release.
        if worker.chance(0.7) {
            worker.pause().await;
        }
    }
    true
}

/// Takes a lock, holds it, and gives it up. Returns false if the worker abandoned the lock and its
/// session.
async fn one_turn(worker: &mut Worker, session: Option<&Session>) -> bool {
    let wanted = wanted(worker);
    let Some(guard) = take(worker, &wanted, session).await else { return true };
    hold(worker, &wanted, &guard).await;
    let token = guard.token();
    let given_back = leave(worker, &wanted, guard).await;
    if worker.chance(0.1) {
        let client = worker.any_client();
        describe(worker, &client, &wanted.lock).await;
    }
    if worker.chance(0.1) {
        // Act as a former owner that doesn't know it has lost the lock.
        late(worker, &wanted.lock, token).await;
    }
    given_back
}

pub(super) fn wanted(worker: &mut Worker) -> Wanted {
    let number = worker.below(worker.common.weights.locks.len());
    let mode = match worker.common.weights.locks.get(number).copied() {
        Some(Sharing::Readers(share)) if worker.chance(share) => Mode::Shared,
        Some(Sharing::Permits(permits)) => Mode::Permits(permits),
        _ => Mode::Exclusive,
    };
    Wanted { lock: name(number), mode }
}

/// Draws a lock's value, and the options of its own session if it has no shared one.
pub(super) fn with_options(worker: &mut Worker, lock: Lock, session: Option<&Session>) -> Lock {
    let lock = worker.maybe(0.3, |worker| worker.value()).into_iter().fold(lock, Lock::value);
    if let Some(session) = session {
        return lock.session(session);
    }
    let lock = worker.maybe(0.3, |worker| format!("client {}", worker.me())).into_iter().fold(lock, Lock::owner);
    // The default is long, so an abandoned lock would leave little time for other owners.
    worker.maybe(0.95, Worker::ttl).into_iter().fold(lock, Lock::ttl)
}

/// Tries to take a lock. Returns `None` if another session holds the lock, or if the worker gives
/// up waiting.
async fn take(worker: &mut Worker, wanted: &Wanted, session: Option<&Session>) -> Option<LockGuard> {
    let only_if_free = worker.chance(0.25);
    let lock = worker.client().lock(&wanted.lock).mode(wanted.lock_mode());
    let lock = testbed::marked(with_options(worker, lock, session), wanted.mode);
    let subject = session.map_or(0, Session::id);
    let action = Action::claim(&wanted.lock, wanted.mode, subject, only_if_free);
    let attempts = Attempts::new(subject);
    let token = |guard: &LockGuard| Answer::Token { token: guard.token() };
    if only_if_free {
        let failed = |error: &_| ended::repeated(error, attempts.all_answered());
        return worker.call(action, lock.try_acquire(), token, failed).await.ok();
    }
    // A wait that ends while others still hold or wait changes the middle of a queue.
    let turn_ms = if worker.common.weights.is_small { worker.common.weights.hold_ms_max } else { 2_000.0 };
    let bound = worker.time(20.0, 4.0 * turn_ms);
    let given_up = match worker.chance(worker.common.weights.cancelled) {
        true => worker.time(1.0, 1.5 * turn_ms),
        // Even when the call has no timeout, the worker eventually gives up waiting.
        false => Duration::from_secs(15),
    };
    let lock = if worker.chance(0.6) { lock.wait(bound) } else { lock };
    let failed = |error: &_| match error {
        ringfence_client::Error::Refused { .. } => ended::repeated(error, attempts.all_answered()),
        // After other errors, the claim may have been queued for a while. Queuing a claim changes
        // the state, so the call doesn't count as refused.
        _ => Ended::Unknown,
    };
    // Record the wait only in the simulation. With real processes, the checker doesn't know which
    // faults could justify a late grant.
    let awaited = Awaited::Grant { lock: wanted.lock.clone(), session: subject };
    let _waiting = cfg!(madsim).then(|| worker.recorder().wait(worker.me(), None, awaited));
    let wait = worker.call(action, lock.acquire(), token, failed);
    let granted = worker.common.stop.or(tokio::time::timeout(given_up, wait)).await;
    granted?.ok()?.ok()
}

/// Holds a lock for a while, checks its validity at intervals, and makes fenced writes.
async fn hold(worker: &mut Worker, wanted: &Wanted, guard: &LockGuard) {
    let until = tokio::time::Instant::now() + worker.time(1.0, worker.common.weights.hold_ms_max);
    while believe(worker, wanted, guard) && !worker.stopped() {
        let left = until.saturating_duration_since(tokio::time::Instant::now());
        if left.is_zero() {
            break;
        }
        let pause = worker.time(1.0, 400.0).min(left);
        if worker.chance(0.4) {
            // This wait ends at once if the lock is released by force.
            worker.stop().or(tokio::time::timeout(pause, guard.lost())).await;
        } else {
            worker.stop().sleep(pause).await;
        }
        if believe(worker, wanted, guard) {
            match worker.below(8) {
                0 => fenced_put(worker, &wanted.lock, guard.token()).await,
                1 => put_as_holder(worker, &wanted.lock, guard).await,
                2 => write_register(worker, &wanted.lock, guard.token()).await,
                3 => drop(worker.stop().or(guard.session().renew()).await),
                _ => {}
            }
        }
    }
}

fn believe(worker: &Worker, wanted: &Wanted, guard: &LockGuard) -> bool {
    testbed::record_last_renewal(worker.recorder(), guard.session());
    let holds = || guard.is_valid() || !guard.remaining().is_zero();
    worker.recorder().belief(worker.me(), &wanted.lock, wanted.mode, guard.token(), holds)
}

/// A worker that releases locks by force, as operators do when a program hangs.
pub(super) async fn breaker(mut worker: Worker) {
    while !worker.stopped() {
        worker.rest(300.0, 10_000.0).await;
        let lock = match (worker.common.weights.candidates, worker.common.weights.lockers) {
            (1.., 0) => ELECTION.to_owned(),
            _ => name(worker.below(worker.common.weights.locks.len())),
        };
        let locks = worker.client().locks();
        let Ok(Some(owner)) = locks.describe(&lock, 1).await.map(|queue| queue.owners.first().cloned()) else {
            continue;
        };
        let attempts = Attempts::new(owner.token);
        let action = Action::ForceRelease { lock: lock.clone(), token: owner.token };
        let failed = |error: &_| ended::pursued(error, attempts.all_answered());
        let reason = if worker.chance(0.5) { "it hangs" } else { "" };
        worker
            .call(action, locks.force_release_with_reason(&lock, owner.token, reason), |_| Answer::Done, failed)
            .await
            .ok();
    }
}

/// Releases or drops the guard, or abandons the guard and its session. Returns false if it
/// abandoned them.
async fn leave(worker: &mut Worker, wanted: &Wanted, guard: LockGuard) -> bool {
    let (session, token) = (guard.session().id(), guard.token());
    let action = Action::Release { lock: wanted.lock.clone(), session, token };
    let abandoned = worker.common.weights.abandoned;
    if !worker.stopped() && worker.chance(abandoned * 0.3) && testbed::abandon(guard.session()) {
        // The holder keeps believing that it owns the lock until its lease runs out.
        while believe(worker, wanted, &guard) && !worker.stopped() {
            let pause = worker.time(5.0, 500.0).min(guard.remaining());
            worker.stop().sleep(pause).await;
        }
        return false;
    } else if worker.chance(0.15) {
        // The client releases a dropped guard in the background, so the call's outcome is unknown.
        drop(worker.begin(action));
        drop(guard);
    } else {
        let attempts = Attempts::new(session);
        let failed = |error: &_| ended::pursued(error, attempts.all_answered());
        worker.call(action, guard.release(), |()| Answer::Done, failed).await.ok();
    }
    true
}

/// Writes with a token that may no longer own its lock.
async fn late(worker: &mut Worker, lock: &str, token: u64) {
    worker.rest(1.0, 2_000.0).await;
    match worker.chance(0.5) {
        true => fenced_put(worker, lock, token).await,
        false => write_register(worker, lock, token).await,
    }
}

/// Writes a key through the lock's own API. After an error, the write may still have been applied.
pub(super) async fn put_as_holder(worker: &Worker, lock: &str, held: &HeldLock) {
    let key = format!("f/{lock}");
    let value = worker.value();
    let put = held.kv().put(key.clone(), value.clone());
    let action = Action::FencedPut { lock: lock.to_owned(), token: held.token(), key, value };
    let call = worker.call(action, put, |put| Answer::Wrote { revision: put.revision }, |_| Ended::Unknown);
    worker.stop().or(call).await;
}

/// Writes a key, on condition that the token still owns the lock. No local check comes first, so
/// stale tokens reach the cluster.
pub(super) async fn fenced_put(worker: &mut Worker, lock: &str, token: u64) {
    let (key, value) = (format!("f/{lock}"), worker.value());
    let txn = Txn::new().when_holds(lock, token).then(Op::put(&key, &value));
    let kv = worker.client().kv();
    let action = Action::FencedPut { lock: lock.to_owned(), token, key, value };
    worker.call(action, kv.txn(txn), conditional, ended::write).await.ok();
}

/// Writes to the register that the lock protects. The write is delayed in transit, usually briefly,
/// so it can arrive after the lock is lost.
pub(super) async fn write_register(worker: &mut Worker, lock: &str, token: u64) {
    let open = worker.begin(Action::Register { lock: lock.to_owned(), token });
    tokio::time::sleep(worker.time(0.1, 1_500.0)).await;
    open.end(match worker.common.registers.write(lock, token) {
        true => Ended::Ok(Answer::Done),
        false => Ended::Refused("lower_token".to_owned()),
    });
}

/// Describes a lock, linearizably.
pub(super) async fn describe(worker: &Worker, client: &Client, lock: &str) {
    let tokens = |claims: &[Claim]| claims.iter().map(|claim| claim.token).collect();
    let action = Action::Describe { lock: lock.to_owned() };
    let answer = |queue: &ringfence_client::LockDescription| Answer::Queue {
        owners: tokens(&queue.owners),
        waiters: tokens(&queue.waiters),
        revision: queue.revision,
    };
    worker.call(action, client.locks().describe(lock, 0), answer, ended::read).await.ok();
}
