//! A worker that retries a call for a set of locks when only one of the set's claims still exists.
//! That happens if the member that served the first attempt has withdrawn the other claims. The
//! member that serves the retry must then requeue the whole set. Faults alone rarely cause this
//! situation.

use bytes::Bytes;
use ringfence_client::Session;
use ringfence_core::{Claim, Command, SessionId};
use ringfence_probes::hit;
use ringfence_proto::v1::{LockAcquireAllRequest, LockMode, LockSetMember};

use super::{
    marks,
    sets::{OpenSet, draw, hold},
};
use crate::{
    history::Mode,
    workload::{locks::Wanted, worker::Worker},
};

const SUFFIX: Bytes = Bytes::from_static(b"resumed");
const LAST_ATTEMPT: u64 = 4;

pub(in crate::workload) async fn set_resumer(mut worker: Worker) {
    while !worker.stopped() {
        if let Some(session) = worker.open_session().await {
            worker.stop().or(one_turn(&mut worker, &session)).await;
            worker.end_session(session).await;
        }
        worker.pause().await;
    }
}

async fn one_turn(worker: &mut Worker, session: &Session) {
    let locks: Vec<Wanted> =
        draw(worker).into_iter().map(|wanted| Wanted { mode: Mode::Exclusive, ..wanted }).collect();
    let open = OpenSet::begin(worker, &locks, session.id());
    // Claim only the second lock in advance. Its token is then older than the first lock's, so the
    // set's tokens are consecutive only if the member requeues the set.
    let left = Claim {
        name: locks[1].lock.clone().into(),
        session: SessionId(session.id()),
        suffix: SUFFIX,
        mode: ringfence_core::Mode::Exclusive,
        value: Bytes::new(),
        attempt: 1,
        call: 0,
        only_if_free: false,
    };
    drop(worker.propose(Command::Claim(left)).await);
    for attempt in 2..=LAST_ATTEMPT {
        if let Some(tokens) = acquire(worker, &locks, session.id(), attempt).await {
            hit(marks::SET_RESUMED);
            open.end(&tokens);
            return hold(worker, &locks, &tokens, || session.is_valid()).await;
        }
    }
    open.end(&[]);
}

/// Asks a random server for the set, and returns the set's tokens.
async fn acquire(worker: &mut Worker, locks: &[Wanted], session_id: u64, attempt: u64) -> Option<Vec<u64>> {
    let mode = LockMode::Exclusive.into();
    let member = |wanted: &Wanted| LockSetMember { name: wanted.lock.clone().into(), mode, permits: 0 };
    let locks = locks.iter().map(member).collect();
    let question = LockAcquireAllRequest { session_id, suffix: SUFFIX, locks, attempt, ..Default::default() };
    Some(worker.new_grpc_caller().ask(question).await.ok()?.claims.iter().map(|claim| claim.token).collect())
}
