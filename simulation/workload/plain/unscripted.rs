//! A worker without a script. It makes any call on a claim, with any name, session and token that
//! it has seen: those of owners, waiters and ended claims, and mixtures of several claims.
//!
//! The other workers follow recipes, so they never try most of these calls. The usual checkers
//! judge the results: a claim may end only by a call that names it exactly, for example.

use ringfence_proto::v1::{
    ElectionProclaimRequest, ElectionResignRequest, LockDescribeRequest, LockHoldRequest, LockReleaseRequest,
    LockTryAcquireRequest, SessionCloseRequest,
};

use super::{
    holds,
    looks::{draw_read, freshness, shown},
};
use crate::{
    history::{Action, Answer, Ended, Look, Mode},
    workload::{elections, locks, worker::Worker},
};

/// The worker remembers only this many claims, so that many of them still exist.
const SEEN_MAX: usize = 8;
/// Most claims end within one pause, so the worker makes this many calls right after it saw some.
const CALLS_IN_A_ROW: usize = 6;
/// The lock that the worker takes with other clients' sessions. They know nothing of these claims,
/// and would wait behind them for ever on a lock that they use.
const OWN_LOCK: &str = "l/unscripted";

#[derive(Clone, PartialEq)]
struct Claim {
    lock: String,
    session: u64,
    token: u64,
}

pub(in crate::workload) async fn improviser(mut worker: Worker) {
    let mut seen: Vec<Claim> = Vec::new();
    let mut renewed = Vec::new();
    while !worker.stopped() {
        worker.pause().await;
        let queue = any_queue(&mut worker).await;
        seen.retain(|claim| !queue.contains(claim));
        seen.extend(queue.iter().cloned());
        seen.drain(..seen.len().saturating_sub(SEEN_MAX));
        for _ in 0..if queue.is_empty() { 1 } else { CALLS_IN_A_ROW } {
            let Some(claim) = draw(&mut worker, &queue, &seen).filter(|_| !worker.stopped()) else { break };
            let is_exact = seen.contains(&claim);
            match worker.below(10) {
                0 => drop(shown(&mut worker, Look::Owner { lock: claim.lock, token: claim.token }).await),
                1 => drop(shown(&mut worker, Look::Keys { session: claim.session }).await),
                2 => locks::fenced_put(&mut worker, &claim.lock, claim.token).await,
                3 => proclaim(&mut worker, claim).await,
                // More renewals, or those of a long seed's TTLs, would keep abandoned claims for
                // longer than the checkers allow.
                4 if is_exact && worker.common.weights.is_small && !renewed.contains(&claim.session) => {
                    renewed.push(claim.session);
                    renew(&mut worker, claim).await;
                }
                5 => seen.extend(try_acquire(&mut worker, claim.session).await),
                // Most claims must live on, or the other workers would get nothing done.
                6 if worker.chance(0.03) => close(&mut worker, claim.session).await,
                _ if is_exact && worker.chance(0.95) => {}
                _ => release(&mut worker, claim, is_exact).await,
            }
        }
    }
}

async fn any_queue(worker: &mut Worker) -> Vec<Claim> {
    let lock = match worker.chance(0.3) {
        true => elections::name(worker.below(worker.common.weights.elections as usize)),
        false => locks::name(worker.below(worker.common.weights.locks.len())),
    };
    let (consistency, min_revision) = freshness(draw_read(worker));
    let question = LockDescribeRequest { name: lock.clone().into(), limit: 3, consistency, min_revision };
    let queue = worker.new_grpc_caller().ask(question).await.unwrap_or_default();
    let claims = queue.owners.iter().chain(&queue.waiters);
    claims.map(|claim| Claim { lock: lock.clone(), session: claim.session_id, token: claim.token }).collect()
}

/// Picks a claim, mostly a fresh one, and often takes one of its parts from another.
fn draw(worker: &mut Worker, fresh: &[Claim], seen: &[Claim]) -> Option<Claim> {
    let among = if fresh.is_empty() || worker.chance(0.2) { seen } else { fresh };
    let claim = among.get(worker.below(among.len()))?.clone();
    let Claim { lock, session, token } = seen[worker.below(seen.len())].clone();
    Some(match worker.below(5) {
        0 => Claim { lock, ..claim },
        1 => Claim { session, ..claim },
        2 => Claim { token, ..claim },
        _ => claim,
    })
}

async fn try_acquire(worker: &mut Worker, session: u64) -> Option<Claim> {
    let call = worker.begin(Action::claim(OWN_LOCK, Mode::Exclusive, session, true));
    let suffix = worker.below(usize::MAX).to_string().into();
    let question = LockTryAcquireRequest { name: OWN_LOCK.into(), session_id: session, suffix, ..Default::default() };
    let token = worker.new_grpc_caller().ask(question).await.ok()?.claim?.token;
    call.end(Ended::Ok(Answer::Token { token }));
    Some(Claim { lock: OWN_LOCK.to_owned(), session, token })
}

async fn close(worker: &mut Worker, session: u64) {
    let call = worker.begin(Action::ForceClose { session });
    if worker.new_grpc_caller().ask(SessionCloseRequest { session_id: session, outcome: None }).await.is_ok() {
        call.end(Ended::Ok(Answer::Done));
    }
}

async fn proclaim(worker: &mut Worker, Claim { lock, session, token }: Claim) {
    let value = worker.value();
    let call = worker.begin(Action::Proclaim { lock: lock.clone(), token, value: value.clone() });
    let question = ElectionProclaimRequest { name: lock.into(), session_id: session, token, value: value.into() };
    if worker.new_grpc_caller().ask(question).await.is_ok() {
        call.end(Ended::Ok(Answer::Done));
    }
}

async fn renew(worker: &mut Worker, Claim { lock, session, token }: Claim) {
    let hold = LockHoldRequest { name: lock, holder_id: session, token, ..Default::default() };
    if worker.chance(0.5) {
        return holds::renew(worker, &hold).await;
    }
    let sent = worker.recorder().now();
    if let Ok(answer) = worker.new_grpc_caller().ask(hold).await {
        holds::record(worker, (token, answer.token), holds::standing(answer.state()), sent);
    }
}

/// To the claim's holder, an exact release by another client is a forced one. A mixture must
/// release nothing, so it excuses no holder's belief.
async fn release(worker: &mut Worker, Claim { lock, session, token }: Claim, is_exact: bool) {
    let name = lock.clone().into();
    let call = worker.begin(match is_exact {
        true => Action::ForceRelease { lock, token },
        false => Action::Release { lock, session, token },
    });
    let caller = worker.new_grpc_caller();
    let is_done = match worker.chance(0.5) {
        true => caller.ask(LockReleaseRequest { name, session_id: session, token, ..Default::default() }).await.is_ok(),
        false => caller.ask(ElectionResignRequest { name, session_id: session, token }).await.is_ok(),
    };
    if is_done {
        call.end(Ended::Ok(Answer::Done));
    } else if !is_exact {
        call.end(Ended::Refused("no such claim".to_owned()));
    }
}
