//! A caller of `Lock.Hold`. Copies of its calls reach any member at any time, also after its hold.
//! Sometimes it falls silent for longer than its lease, and then goes on with the same token.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use futures::future::select;
use ringfence_probes::hooks;
use ringfence_proto::v1::{
    ClaimsReport, HoldState, LockHoldRequest, LockMode, SessionCloseRequest, SessionRenewRequest,
};
use ringfence_service::writes::random_session_id;
use tokio::time::sleep;

use super::calls::GrpcCaller;
use crate::{
    history::{
        Action, Answer, Ended, Mode, Time,
        holds::{News, Standing},
    },
    workload::{
        locks::{Wanted, wanted},
        worker::Worker,
    },
};

/// Maximum number of calls for one hold.
const CALLS_MAX: usize = 24;

/// The token that a holder believes in, and the end of its lease on its own clock.
#[derive(Default)]
struct Lease {
    token: AtomicU64,
    until_ns: AtomicU64,
}

pub(in crate::workload) async fn holder(mut worker: Worker) {
    while !worker.stopped() {
        let Wanted { lock: name, mode } = wanted(&mut worker);
        let ttl_ms = worker.time(600.0, 3_000.0).as_millis() as u64;
        if worker.chance(0.2) {
            crate::workload::commands::connection_holds::hold(&mut worker, name, ttl_ms).await;
            worker.pause().await;
            continue;
        }
        let request = draw_request(&mut worker, name, mode, ttl_ms);
        let (recorder, me, lease) = (worker.recorder().clone(), worker.me(), Lease::default());
        let believe = async {
            loop {
                let is_valid = || hooks::local_ns() < lease.until_ns.load(Ordering::Relaxed);
                recorder.belief(me, &request.name, mode, lease.token.load(Ordering::Relaxed), is_valid);
                sleep(Duration::from_millis(100)).await;
            }
        };
        let stop = worker.stop();
        stop.or(select(Box::pin(hold(&mut worker, request.clone(), &lease)), Box::pin(believe))).await;
        let open = recorder.call(me, Action::CloseSession { session: request.holder_id });
        if worker
            .new_grpc_caller()
            .ask(SessionCloseRequest { session_id: request.holder_id, outcome: None })
            .await
            .is_ok()
        {
            open.end(Ended::Ok(Answer::Done));
        }
        worker.rest(200.0, 2_000.0).await;
    }
}

fn draw_request(worker: &mut Worker, name: String, mode: Mode, ttl_ms: u64) -> LockHoldRequest {
    let (mode, permits) = match mode {
        Mode::Exclusive => (LockMode::Exclusive, 0),
        Mode::Shared => (LockMode::Shared, 0),
        Mode::Permits(permits) => (LockMode::Semaphore, permits),
    };
    LockHoldRequest {
        name,
        holder_id: random_session_id().0,
        ttl_ms,
        mode: mode.into(),
        permits,
        owner: worker.maybe(0.3, |worker| format!("client {}", worker.me())).unwrap_or_default(),
        value: worker.maybe(0.3, |worker| worker.value().into()).unwrap_or_default(),
        wait_ms: worker.maybe(0.3, |worker| worker.time(20.0, 1_000.0).as_millis() as u64).unwrap_or_default(),
        ..Default::default()
    }
}

/// Repeats the call until the claim is lost, or the work is done.
async fn hold(worker: &mut Worker, mut request: LockHoldRequest, lease: &Lease) {
    let ttl = Duration::from_millis(request.ttl_ms);
    let mut acquiring = Some(worker.begin(acquire(&request)));
    for _ in 0..CALLS_MAX {
        if worker.chance(if request.token == 0 { 0.2 } else { 0.1 }) {
            send_late(worker, request.clone());
        }
        let (sent, sent_ns) = (worker.recorder().now(), hooks::local_ns());
        let caller = GrpcCaller { patience: ttl / 2, ..worker.new_grpc_caller() };
        let Ok(answer) = caller.ask(request.clone()).await else {
            worker.rest(20.0, 200.0).await;
            continue;
        };
        let standing = standing(answer.state());
        if request.token != 0 {
            record(worker, (request.token, answer.token), standing, sent);
        }
        if standing == Standing::Lost {
            return;
        }
        hooks::renewed(request.holder_id, ttl, sent);
        (request.token, request.state) = (answer.token, answer.state);
        if standing == Standing::Held {
            if let Some(call) = acquiring.take() {
                call.end(Ended::Ok(Answer::Token { token: answer.token }));
            }
            hooks::trusted(request.holder_id, ttl, sent, Duration::from_millis(answer.valid_ms));
            lease.token.store(answer.token, Ordering::Relaxed);
            lease.until_ns.store(sent_ns + answer.valid_ms * 1_000_000, Ordering::Relaxed);
            if worker.chance(0.3) {
                return;
            }
        }
        if worker.chance(if standing == Standing::Held { 0.2 } else { 0.03 }) {
            sleep(ttl.mul_f64(1.5)).await;
        }
        if worker.chance(0.2) {
            renew(worker, &request).await;
        }
    }
}

/// Renews the session without `Hold`, and records the news of its claim.
pub(super) async fn renew(worker: &mut Worker, hold: &LockHoldRequest) {
    let (sent, caller) = (worker.recorder().now(), worker.new_grpc_caller());
    let Ok(answer) = caller.ask(SessionRenewRequest { session_ids: vec![hold.holder_id], request: 0 }).await else {
        return;
    };
    for renewal in answer.renewals.iter().filter(|renewal| renewal.claims() == ClaimsReport::Complete) {
        let standing = match hold.token {
            token if renewal.held_tokens.contains(&token) => Standing::Held,
            token if renewal.waiting_tokens.contains(&token) => Standing::Waiting,
            _ => Standing::Lost,
        };
        record(worker, (hold.token, hold.token), standing, sent);
    }
}

/// Sends a copy of a request later. Nobody reads its answer.
fn send_late(worker: &mut Worker, request: LockHoldRequest) {
    let caller = GrpcCaller { patience: worker.time(5.0, 1_000.0), ..worker.new_grpc_caller() };
    let (delay, recorder, me) = (worker.time(1.0, 2.0 * request.ttl_ms as f64), worker.recorder().clone(), worker.me());
    tokio::spawn(async move {
        sleep(delay).await;
        let _may_queue = (request.token == 0).then(|| recorder.call(me, acquire(&request)));
        drop(caller.ask(request).await);
    });
}

fn acquire(request: &LockHoldRequest) -> Action {
    let mode = match request.mode() {
        LockMode::Exclusive => Mode::Exclusive,
        LockMode::Shared => Mode::Shared,
        LockMode::Semaphore => Mode::Permits(request.permits),
    };
    Action::acquire(&request.name, mode, request.holder_id)
}

pub(super) fn standing(state: HoldState) -> Standing {
    match state {
        HoldState::Waiting => Standing::Waiting,
        HoldState::Held => Standing::Held,
        _ => Standing::Lost,
    }
}

pub(super) fn record(worker: &Worker, (asked, answered): (u64, u64), standing: Standing, sent: Time) {
    let news = News { client: worker.me(), asked, answered, standing, sent, received: worker.recorder().now() };
    worker.recorder().add(|history| history.holds.push(news));
}
