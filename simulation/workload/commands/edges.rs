//! Workers that take sessions to the limits that the guarantees state.

use futures::future::try_join_all;
use ringfence_core::{
    Command, Compare, Op, OpenSession, Put, Relation::Greater, RequestId, SessionId, Target::Version, Txn,
    limits::EXPIRIES_PER_ENTRY_MAX,
};
use ringfence_service::{ServiceError, writes::random_session_id};

use super::only;
use crate::{
    history::retries::{Attempt, KEY, REMEMBERED, value},
    workload::worker::Worker,
};

/// The TTL of a session that must last for one round of resends.
const LONG_TTL_MS: u64 = 5_000;
const SHORT_TTL_MS: u64 = 1_000;
/// Maximum number of crowds that a worker opens, since each costs hundreds of writes.
const CROWDS_MAX: usize = 3;

/// A worker that resends old requests: numbered writes, and the request that opened a session.
pub(in crate::workload) async fn straggler(mut worker: Worker) {
    while !worker.stopped() {
        worker.stop().or(resend_writes(&mut worker)).await;
        worker.stop().or(reopen(&mut worker)).await;
        worker.rest(2_000.0, 15_000.0).await;
    }
}

/// A worker that lets more sessions expire at once than one entry can end.
pub(in crate::workload) async fn crowd(mut worker: Worker) {
    for _ in 0..CROWDS_MAX {
        worker.rest(2_000.0, 15_000.0).await;
        let caller = worker.new_direct_caller();
        let opened = caller.ask(|service| async move {
            let open = |_| service.open_session(SHORT_TTL_MS, String::new(), None);
            // One renewal gives all of them the same deadline.
            service.renew(try_join_all((0..=EXPIRIES_PER_ENTRY_MAX).map(open)).await?).await
        });
        if worker.stopped() || opened.await.is_ok() {
            return;
        }
    }
}

/// Resends a write while its number is the oldest that the session remembers, and again when the
/// session has just forgotten it. Most writes need a session or a key that comes only after their
/// first attempt, so that a second execution would end differently.
async fn resend_writes(worker: &mut Worker) {
    let (session, late) = (random_session_id(), random_session_id());
    while !open(worker, session, LONG_TTL_MS).await {
        worker.rest(500.0, 2_000.0).await;
    }
    let (first, late_key, needs) = (1 + worker.below(100) as u64, format!("g/{}", late.0), worker.below(3));
    let compare = Vec::from_iter((needs == 1).then(|| Compare::new(late_key.clone().into(), Greater, Version(0))));
    let mut comes_late = Some(Put { session: Some(late), ..Put::new(late_key, worker.value()) });
    for ahead in [0, REMEMBERED - 1, 0, REMEMBERED, 0] {
        let id = RequestId { session, sequence: first + ahead };
        // The previous version makes each answer depend on the moment of its write.
        let put = Put { prev: true, session: (needs == 2).then_some(late), ..Put::new(KEY, value(id)) };
        write(worker, id, Txn { compare: compare.clone(), then: vec![Op::Put(put)], ..Txn::default() }).await;
        if let Some(put) = comes_late.take() {
            open(worker, late, LONG_TTL_MS).await;
            drop(worker.propose(only(Op::Put(put))).await);
        }
        worker.rest(1.0, 1_000.0).await;
    }
}

async fn write(worker: &mut Worker, id: RequestId, txn: Txn) {
    let attempt = Attempt { id, start: worker.recorder().now(), answer: None };
    let recorded = worker.recorder().push(|history| &mut history.retries, attempt);
    let caller = worker.new_direct_caller();
    let asked = caller.ask(move |service| {
        let txn = txn.clone();
        async move {
            match service.write(txn, Some(id)).await {
                Err(ServiceError::Refused(refusal)) => Ok(Err(refusal)),
                other => other.map(Ok),
            }
        }
    });
    if let Ok(answer) = asked.await {
        recorded.update(|attempt, now| attempt.answer = Some((now, answer)));
    }
}

/// Opens a session with two keys. Resends the opening at once, and around the time of the expiry.
async fn reopen(worker: &mut Worker) {
    let session = random_session_id();
    if !open(worker, session, SHORT_TTL_MS).await {
        return;
    }
    let put = |key: &'static str| Op::Put(Put { session: Some(session), ..Put::new(key, worker.value()) });
    let then = vec![put("g/0"), put("g/1")];
    drop(worker.propose(Command::Txn(Txn { then, ..Txn::default() })).await);
    open(worker, session, SHORT_TTL_MS).await;
    worker.rest(SHORT_TTL_MS as f64, 2.0 * SHORT_TTL_MS as f64).await;
    open(worker, session, SHORT_TTL_MS).await;
}

async fn open(worker: &mut Worker, session: SessionId, ttl_ms: u64) -> bool {
    worker.propose(Command::OpenSession(OpenSession::new(session, ttl_ms, "straggler"))).await.is_ok()
}
