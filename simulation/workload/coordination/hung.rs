//! A worker that takes locks with `max_hold`, and then either works for longer than `max_hold` or
//! hangs.

use std::time::Duration;

use ringfence_client::{LockGuard, Loss};
use ringfence_probes::hit;
use tokio::time::{sleep, timeout};

use super::marks;
use crate::{
    history::{Action, Answer, Ended, coordination::LimitedHold},
    workload::{
        locks::{Wanted, wanted},
        worker::Worker,
    },
};

const PATIENCE: Duration = Duration::from_secs(15);
/// How long a hung holder keeps its guard after its lease has ended. This is longer than the time
/// within which the holder's session must expire.
const HANGS_FOR: Duration = Duration::from_secs(4);

pub(in crate::workload) async fn hung_holder(mut worker: Worker) {
    while !worker.stopped() {
        worker.stop().or(one_turn(&mut worker)).await;
        worker.rest(500.0, 8_000.0).await;
    }
}

async fn one_turn(worker: &mut Worker) {
    let (wanted, limit_ms) = (wanted(worker), worker.time(20.0, 2_000.0).as_millis() as u64);
    let lock = worker.client().lock(&wanted.lock).mode(wanted.lock_mode()).ttl(worker.time(500.0, 2_000.0));
    let action = Action::acquire(&wanted.lock, wanted.mode, 0);
    let acquire = lock.max_hold(Duration::from_millis(limit_ms)).acquire();
    let call = worker.call(action, acquire, |guard| Answer::Token { token: guard.token() }, |_| Ended::Unknown);
    let Ok(Ok(guard)) = timeout(PATIENCE, call).await else { return };
    if work_to_the_limit(worker, &wanted, &guard, limit_ms).await != Loss::HeldTooLong {
        return;
    }
    hit(marks::HELD_TOO_LONG);
    // The interrupted holder still owns the lock until its lease ends. It either releases the lock
    // in that time, or hangs.
    let (hangs, has_lease) = (worker.chance(0.4), || guard.session().is_valid());
    while worker.recorder().belief(worker.me(), &wanted.lock, wanted.mode, guard.token(), has_lease) {
        if !hangs && worker.chance(0.3) {
            return drop(guard.release().await);
        }
        sleep(worker.time(1.0, 100.0)).await;
    }
    hit(marks::HUNG);
    sleep(HANGS_FOR).await;
}

/// Keeps recording that the guard is valid, until the guard reports that the lock is lost. Returns
/// the kind of loss.
async fn work_to_the_limit(worker: &mut Worker, wanted: &Wanted, guard: &LockGuard, limit_ms: u64) -> Loss {
    let (recorder, token) = (worker.recorder().clone(), guard.token());
    let (lock, acquired) = (wanted.lock.clone(), recorder.now());
    let hold = LimitedHold { lock, token, limit_ms, acquired, valid_until: acquired, interrupted: None };
    let recorded = recorder.push(|history| &mut history.coordination.holds, hold);
    let mut lost = std::pin::pin!(guard.lost());
    loop {
        if recorder.belief(worker.me(), &wanted.lock, wanted.mode, token, || guard.is_valid()) {
            recorded.update(|hold, now| hold.valid_until = now);
        }
        if let Ok(loss) = timeout(worker.time(1.0, 100.0), &mut lost).await {
            recorded.update(|hold, now| hold.interrupted = (loss == Loss::HeldTooLong).then_some(now));
            return loss;
        }
    }
}
