//! Workers that take two or three locks at once, in any order, through our client.

use std::time::Duration;

use ringfence_client::{Client, Lock, LockGuard, Session};
use ringfence_probes::hit;
use tokio::time::{sleep, timeout};

use super::{calm::new_client, marks};
use crate::{
    history::{Action, Answer, Ended, Mode, OpenCall, Recorded, coordination::SetCall},
    workload::{
        locks::{Wanted, fenced_put, wanted, with_options},
        worker::Worker,
    },
};

/// A call for a set of locks. It is recorded once as a whole, and once for each lock.
pub(super) struct OpenSet {
    set: Recorded<SetCall>,
    calls: Vec<OpenCall>,
}

impl OpenSet {
    pub fn begin(worker: &Worker, locks: &[Wanted], session: u64) -> Self {
        let (recorder, client) = (worker.recorder(), worker.me());
        let calls =
            locks.iter().map(|wanted| recorder.call(client, Action::acquire(&wanted.lock, wanted.mode, session)));
        let (start, locks) = (recorder.now(), locks.iter().map(|wanted| wanted.lock.clone()).collect());
        let set = SetCall { client, start, end: None, locks, tokens: Vec::new(), is_left_waiting: false };
        Self { set: recorder.push(|history| &mut history.coordination.sets, set), calls: calls.collect() }
    }

    /// Records the answer. Empty `tokens` mean that the call failed, though its claims may have
    /// existed for a while.
    pub fn end(self, tokens: &[u64]) {
        hit(if tokens.is_empty() { marks::SET_FAILED } else { marks::SET_GRANTED });
        self.set.update(|set, now| (set.end, set.tokens) = (Some(now), tokens.to_vec()));
        for (call, token) in self.calls.into_iter().zip(tokens) {
            call.end(Ended::Ok(Answer::Token { token: *token }));
        }
    }
}

/// A worker that requests sets of locks, usually several with one session. It may try only once,
/// wait for the set, or give up waiting.
pub(in crate::workload) async fn set_locker(mut worker: Worker) {
    while !worker.stopped() {
        let session = if worker.chance(0.7) { worker.open_session().await } else { None };
        for _ in 0..=worker.below(20) {
            if worker.stopped() || session.as_ref().is_some_and(|session| !session.is_valid()) {
                break;
            }
            one_turn(&mut worker, session.as_ref()).await;
            worker.pause().await;
        }
        if let Some(session) = session {
            worker.end_session(session).await;
        }
    }
}

async fn one_turn(worker: &mut Worker, session: Option<&Session>) {
    let (locks, client) = (draw(worker), worker.client());
    let set = with_options(worker, build(&client, &locks), session);
    let set = if worker.chance(0.3) { set.wait(worker.time(20.0, 5_000.0)) } else { set };
    let (only_if_free, patience) = (worker.chance(0.2), worker.time(200.0, 15_000.0));
    let open = OpenSet::begin(worker, &locks, session.map_or(0, Session::id));
    let acquire = async { if only_if_free { set.try_acquire().await } else { set.acquire().await } };
    if let Some(Ok(acquired)) = worker.stop().or(timeout(patience, acquire)).await {
        use_set(worker, &locks, open, acquired.ok()).await;
    }
}

/// A worker that waits for each set without a timeout. It runs until the calm period is over.
pub(in crate::workload) async fn patient_set_locker(mut worker: Worker) {
    let over = worker.common.calm_over.clone();
    while !over.stopped() {
        let (client, outdated) = new_client(&worker);
        let locks = draw(&mut worker);
        let set = build(&client, &locks).ttl(Duration::from_secs(3));
        let open = OpenSet::begin(&worker, &locks, 0);
        tokio::select! {
            biased;
            () = over.wait() => open.set.update(|set, _| set.is_left_waiting = true),
            () = outdated => {}
            acquired = set.acquire() => use_set(&mut worker, &locks, open, acquired.ok()).await,
        }
        over.sleep(worker.time(50.0, 1_500.0)).await;
    }
}

/// Draws distinct locks. Only the first may be taken as a semaphore.
pub(super) fn draw(worker: &mut Worker) -> Vec<Wanted> {
    let (mut locks, count) = (vec![wanted(worker)], 2 + worker.below(2));
    while locks.len() < count {
        let Wanted { lock, mode } = wanted(worker);
        if locks.iter().all(|other| other.lock != lock) {
            locks.push(Wanted { lock, mode: if mode == Mode::Shared { mode } else { Mode::Exclusive } });
        }
    }
    locks
}

fn build(client: &Client, locks: &[Wanted]) -> Lock {
    let first = client.lock_all([&locks[0].lock]).mode(locks[0].lock_mode());
    locks[1..].iter().fold(first, |set, next| match next.mode {
        Mode::Shared => set.and_shared(&next.lock),
        _ => set.and(&next.lock),
    })
}

/// Records a call's result. If the set was granted, holds the set for a while and then releases it.
async fn use_set(worker: &mut Worker, locks: &[Wanted], open: OpenSet, guard: Option<LockGuard>) {
    let tokens: Vec<u64> = guard.iter().flat_map(LockGuard::claims).map(|claim| claim.token).collect();
    open.end(&tokens);
    let Some(guard) = guard else { return };
    hold(worker, locks, &tokens, || guard.is_valid()).await;
    let session = guard.session().id();
    let release = |(wanted, token): (&Wanted, &u64)| {
        worker.begin(Action::Release { lock: wanted.lock.clone(), session, token: *token })
    };
    let calls: Vec<OpenCall> = locks.iter().zip(&tokens).map(release).collect();
    if guard.release().await.is_ok() {
        calls.into_iter().for_each(|call| call.end(Ended::Ok(Answer::Done)));
    }
}

/// Holds a set for a while, checks its validity at intervals, and makes fenced writes.
pub(super) async fn hold(worker: &mut Worker, locks: &[Wanted], tokens: &[u64], is_valid: impl Fn() -> bool) {
    let believe = |worker: &Worker| {
        let mut claims = locks.iter().zip(tokens);
        claims
            .all(|(wanted, token)| worker.recorder().belief(worker.me(), &wanted.lock, wanted.mode, *token, &is_valid))
    };
    while believe(worker) && worker.chance(0.6) {
        match worker.below(2 * tokens.len()) {
            one if one < tokens.len() => fenced_put(worker, &locks[one].lock, tokens[one]).await,
            _ => sleep(worker.time(1.0, 300.0)).await,
        }
    }
}
