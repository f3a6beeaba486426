//! Named users and their sessions. One user retries numbered writes while its permission is granted
//! and revoked. Another tries to use the first user's session.

use std::sync::atomic::Ordering;

use ringfence_core::{Command, Compare, Op, Put, Relation, RequestId, SessionId, Target, Txn};
use ringfence_probes::{hit, marks};

use super::{
    DirectCaller, only,
    rules::{INTRUDER, KEYS, WRITER},
    written,
};
use crate::{
    history::{Action, Ended, FORBIDDEN, Terms},
    workload::worker::Worker,
};

/// The session's TTL, which must outlast the pause before a retry.
const TTL_MS: u64 = 6_000;

fn caller_as(worker: &mut Worker, principal: &'static str) -> DirectCaller {
    DirectCaller { principal, ..worker.new_direct_caller() }
}

/// A worker that repeats each of its numbered writes, as if the first answer were lost.
pub(in crate::workload) async fn repeater(mut worker: Worker) {
    // Wait until the access rules are enforced. A session that is opened before then belongs to no
    // user.
    worker.stop().or(worker.common.enforced.wait()).await;
    while !worker.stopped() {
        let caller = caller_as(&mut worker, WRITER);
        let opened = caller.ask(|service| async move { service.open_session(TTL_MS, WRITER.to_owned(), None).await });
        if let Ok(session) = opened.await {
            worker.common.users_session.store(session.0, Ordering::Relaxed);
            for sequence in 1.. {
                if worker.stopped() || !write_twice(&mut worker, RequestId { session, sequence }).await {
                    break;
                }
            }
        }
        worker.rest(50.0, 500.0).await;
    }
}

/// Sends the same numbered write twice, and records it as one call. Returns true if the session is
/// still alive.
async fn write_twice(worker: &mut Worker, id: RequestId) -> bool {
    let (key, value) = (format!("r/{}", worker.below(KEYS)), worker.value());
    let command = only(Op::Put(Put::new(key.clone(), value.clone())));
    let call = worker.begin(Action::PutOn { terms: Terms::Allowed, key, value });
    let first = written(caller_as(worker, WRITER).write(command.clone(), Some(id)).await);
    worker.rest(50.0, 1_500.0).await;
    let second = written(caller_as(worker, WRITER).write(command, Some(id)).await);
    let caller = caller_as(worker, WRITER);
    let renewed = caller.ask(move |service| async move { service.renew(vec![id.session]).await }).await;
    let lives = renewed.is_ok_and(|ttls| ttls.iter().all(Option::is_some));
    // If the first attempt had succeeded, the live session would have stored its reply, and the
    // retry would have got that reply. So a denied retry proves that the write had no effect,
    // unless the first attempt may still be in flight.
    let is_final = lives && first != Ended::Unknown && second == Ended::Refused(FORBIDDEN.to_owned());
    call.end(match (first, second) {
        (_, second) if is_final => second,
        (_, done @ Ended::Ok(_)) | (done @ Ended::Ok(_), _) => done,
        _ => Ended::Unknown,
    });
    lives
}

/// A worker that tries to use the repeater's session, either to bind keys to it or to send numbered
/// writes in it.
pub(in crate::workload) async fn intruder(mut worker: Worker) {
    while !worker.stopped() {
        worker.rest(200.0, 3_000.0).await;
        let session = SessionId(worker.common.users_session.load(Ordering::Relaxed));
        if session.0 == 0 {
            continue;
        }
        let (key, value) = ("x/0".to_owned(), worker.value());
        let id = worker.chance(0.2).then_some(RequestId { session, sequence: 1 << 20 });
        let put = Put { session: id.is_none().then_some(session), ..Put::new(key.clone(), value.clone()) };
        let mut txn = choosing(&mut worker, Op::Put(put));
        for _ in 0..worker.below(3) {
            txn = choosing(&mut worker, Op::Txn(txn));
        }
        let action = Action::PutOn { terms: Terms::Foreign { session: session.0 }, key, value };
        let call = worker.begin(action);
        let ended = written(caller_as(&mut worker, INTRUDER).write(Command::Txn(txn), id).await);
        if matches!(&ended, Ended::Refused(why) if why == "SessionForeign") {
            hit(marks::FOREIGN_SESSION_REFUSED);
        }
        call.end(ended);
    }
}

/// Builds a transaction that runs `op`, in either its success or its failure branch.
fn choosing(worker: &mut Worker, op: Op) -> Txn {
    if worker.chance(0.5) {
        return Txn { then: vec![op], ..Txn::default() };
    }
    let never = Compare::new("x/absent".into(), Relation::Equal, Target::CreateRevision(1));
    Txn { compare: vec![never], then: Vec::new(), otherwise: vec![op] }
}
