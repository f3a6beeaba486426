//! A caller that retries carelessly, as retry policies and proxies do. Its earlier copies of a
//! request, and their cancellations, reach any member at any time, also while it holds the lock.

use std::time::Duration;

use bytes::Bytes;
use futures::future::{join, join_all};
use ringfence_etcd_proto::{v3electionpb, v3lockpb};
use ringfence_proto::{claims::priority_suffix, v1};
use tokio::time::sleep;
use tonic::Status;

use super::{
    calls::GrpcCaller,
    lease::Lease,
    queues::{grant, revoke},
};
use crate::{
    history::{Action, Answer, Ended, Mode},
    workload::worker::Worker,
};

/// All requests claim the first lock, and a set claims both.
const LOCKS: [&str; 2] = ["resent/0", "resent/1"];
/// The number of copies that the caller has given up on.
const LATE_COPIES: u64 = 4;
/// The number of copies whose answers the caller waits for, one after another.
const RETRIES: u64 = 2;

#[derive(Clone, Copy, PartialEq)]
enum Method {
    EtcdLock,
    EtcdCampaign,
    Acquire,
    AcquireAll,
    Campaign { priority: u16 },
}

#[derive(Clone, Copy)]
enum Numbering {
    Unset,
    Reused,
    Growing,
}

#[derive(Clone, Copy)]
struct Resent {
    method: Method,
    numbering: Numbering,
    session: u64,
}

pub(in crate::workload) async fn resender(mut worker: Worker) {
    while !worker.stopped() {
        if let Some(lease) = grant(&mut worker).await {
            worker.stop().or(one_turn(&mut worker, &lease)).await;
            revoke(&mut worker, lease).await;
        }
        worker.pause().await;
    }
}

async fn one_turn(worker: &mut Worker, lease: &Lease) {
    let campaign = Method::Campaign { priority: worker.below(3) as u16 };
    let request = Resent {
        method: [Method::EtcdLock, Method::EtcdCampaign, Method::Acquire, Method::AcquireAll, campaign]
            [worker.below(5)],
        numbering: [Numbering::Unset, Numbering::Reused, Numbering::Growing][worker.below(3)],
        session: lease.id,
    };
    let late = Vec::from_iter((1..=LATE_COPIES).map(|copy| {
        let longest_ms = if worker.chance(0.8) { 50.0 } else { 2_000.0 };
        let caller = GrpcCaller { patience: worker.time(5.0, longest_ms), ..worker.new_grpc_caller() };
        let shortest_ms = if copy == 1 { 1.0 } else { 100.0 };
        let delay = worker.time(shortest_ms, 1_500.0);
        async move {
            sleep(delay).await;
            drop(request.send(caller, copy).await);
        }
    }));
    join(join_all(late), take_and_hold(worker, request, lease)).await;
}

async fn take_and_hold(worker: &mut Worker, request: Resent, lease: &Lease) {
    let locks = if request.method == Method::AcquireAll { &LOCKS[..] } else { &LOCKS[..1] };
    let (mode, session) = (Mode::Exclusive, lease.id);
    let calls = Vec::from_iter(locks.iter().map(|lock| worker.begin(Action::acquire(lock, mode, session))));
    sleep(worker.time(1.0, 50.0)).await;
    for retry in 1..=RETRIES {
        let Ok(tokens) = request.send(worker.new_grpc_caller(), LATE_COPIES + retry).await else { continue };
        for (call, token) in calls.into_iter().zip(&tokens) {
            call.end(Ended::Ok(Answer::Token { token: *token }));
        }
        for again in 1..=1 + worker.below(10) as u64 {
            // A retry that has crossed the answer gives up before its own answer.
            let caller = GrpcCaller { patience: worker.time(2.0, 30.0), ..worker.new_grpc_caller() };
            if worker.chance(0.5) {
                drop(request.send(caller, LATE_COPIES + RETRIES + again).await);
            }
            sleep(Duration::from_millis(100)).await;
            for (lock, token) in locks.iter().zip(&tokens) {
                worker.recorder().belief(worker.me(), lock, mode, *token, || lease.is_valid());
            }
        }
        return;
    }
}

impl Resent {
    /// Sends the copy with this number, and returns the granted tokens.
    async fn send(self, caller: GrpcCaller, copy: u64) -> Result<Vec<u64>, Status> {
        let (name, session_id, lease) = (Bytes::from(LOCKS[0]), self.session, self.session.cast_signed());
        let attempt = match self.numbering {
            Numbering::Unset if self.method == Method::Acquire => 0,
            Numbering::Unset | Numbering::Reused => 1,
            Numbering::Growing => copy,
        };
        let claims = match self.method {
            Method::EtcdLock => {
                let key = caller.ask(v3lockpb::LockRequest { name, lease }).await?.key;
                return Ok(vec![caller.creation(key).await?.unsigned_abs()]);
            }
            Method::EtcdCampaign => {
                let won = caller.ask(v3electionpb::CampaignRequest { name, lease, value: Bytes::new() }).await?;
                return Ok(vec![won.leader.unwrap_or_default().rev.unsigned_abs()]);
            }
            Method::Acquire => {
                let question = v1::LockAcquireRequest { name, session_id, attempt, ..Default::default() };
                Vec::from_iter(caller.ask(question).await?.claim)
            }
            Method::AcquireAll => {
                let locks = LOCKS.map(|name| v1::LockSetMember { name: name.into(), ..Default::default() }).into();
                let question = v1::LockAcquireAllRequest { locks, session_id, attempt, ..Default::default() };
                caller.ask(question).await?.claims
            }
            Method::Campaign { priority } => {
                let suffix = priority_suffix(priority).into();
                let question = v1::ElectionCampaignRequest { name, session_id, suffix, attempt, ..Default::default() };
                Vec::from_iter(caller.ask(question).await?.claim)
            }
        };
        Ok(claims.iter().map(|claim| claim.token).collect())
    }
}
