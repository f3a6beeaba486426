//! Takes and releases locks with plain transactions, as clients of other protocols do. A client's
//! claim is a key bound to the client's lease, and the oldest key owns the lock.

use std::time::Duration;

use bytes::Bytes;
use ringfence_client::Session;
use ringfence_core::{
    Command, Compare, Delete, Op, OpReply, Put, PutClaim, Relation, Reply, SessionId, Span, Target, Txn, TxnReply,
    query::{Owner, Range, Select, Sort},
};

use super::{CallResult, only};
use crate::{
    history::{Action, Answer, Ended, Mode},
    workload::{locks, worker::Worker},
};

/// The error kind of a release that finds no claim.
pub(in crate::workload) const NOT_HELD: &str = "not_held";

/// A worker that takes locks with transactions. It uses the same session for several locks in a
/// row.
pub(in crate::workload) async fn claimer(mut worker: Worker) {
    while !worker.stopped() {
        if let Some(session) = worker.open_session().await {
            for _ in 0..worker.below(8) + 1 {
                // Stop using the session if the last claim may still exist. A delayed deletion
                // would also delete the next claim, which has the same key.
                if worker.stopped() || !session.is_valid() || !one_turn(&mut worker, &session).await {
                    break;
                }
                worker.pause().await;
            }
            worker.end_session(session).await;
        }
        worker.pause().await;
    }
}

/// A lock to take, and the key of its claim.
struct Wanted<'a> {
    lock: String,
    key: Bytes,
    session: &'a Session,
}

/// Takes and releases a lock. Returns false if the claim may still exist.
async fn one_turn(worker: &mut Worker, session: &Session) -> bool {
    let lock = locks::name(worker.below(worker.common.weights.locks.len()));
    // Format the key as etcd's Go client does, without leading zeros.
    let wanted = Wanted { key: format!("{lock}/{:x}", session.id()).into(), lock, session };
    let action = Action::acquire(&wanted.lock, Mode::Exclusive, session.id());
    let open = worker.begin(action);
    match join(worker, &wanted).await {
        Ok(token) if granted(worker, &wanted, token).await => {
            open.end(Ended::Ok(Answer::Token { token }));
            hold(worker, &wanted.lock, token, || wanted.session.is_valid()).await;
            release(worker, &wanted, token).await
        }
        Ok(token) => {
            drop(open);
            release(worker, &wanted, token).await
        }
        Err(ended) => {
            open.end(ended);
            // The failed call may still have created the claim, so try to delete it.
            drop(worker.propose(delete(&wanted)).await);
            false
        }
    }
}

/// Creates the claim unless it exists, and returns its token. Also reads the owner, as etcd's
/// clients do.
async fn join(worker: &mut Worker, wanted: &Wanted<'_>) -> CallResult<u64> {
    let Wanted { lock, key, session } = wanted;
    let below = Select::Span(Span::Prefix(format!("{lock}/").into()));
    let oldest = Op::Range(Range { sort: Sort::CreateRevision, limit: 1, ..Range::new(below) });
    let put = Put { session: Some(SessionId(session.id())), claim: PutClaim::Join, ..Put::new(key.clone(), "") };
    let txn = Txn {
        compare: vec![Compare::new(key.clone(), Relation::Equal, Target::CreateRevision(0))],
        then: vec![Op::Put(put), oldest.clone()],
        otherwise: vec![Op::Range(Range::new(Select::Span(Span::Key(key.clone())))), oldest],
    };
    match worker.propose(Command::Txn(txn)).await? {
        Reply::Txn(TxnReply { succeeded: true, revision, .. }) => Ok(revision),
        Reply::Txn(TxnReply { results, .. }) => match results.first() {
            Some(OpReply::Range(answer)) => answer.keys.first().map(|own| own.create_revision).ok_or(Ended::Unknown),
            _ => Err(Ended::Unknown),
        },
        _ => Err(Ended::Unknown),
    }
}

/// Waits until the claim is an owner. Returns false if that takes too long, or the session ends.
async fn granted(worker: &mut Worker, wanted: &Wanted<'_>, token: u64) -> bool {
    let until = tokio::time::Instant::now() + worker.time(20.0, 8_000.0);
    let owner = Owner { name: wanted.lock.clone().into(), token };
    while tokio::time::Instant::now() < until && wanted.session.is_valid() && !worker.stopped() {
        let answer = worker.new_direct_caller().read(owner.clone()).await;
        if answer.is_ok_and(|answer| answer.owner) {
            return true;
        }
        worker.rest(20.0, 300.0).await;
    }
    false
}

/// Holds a lock for a while, and makes fenced writes meanwhile. Stops early if the lock is lost.
pub(in crate::workload) async fn hold(worker: &mut Worker, lock: &str, token: u64, owns: impl Fn() -> bool) {
    let longest = worker.common.weights.hold_ms_max;
    let until = tokio::time::Instant::now() + worker.time(1.0, longest);
    let believe = |worker: &Worker| worker.recorder().belief(worker.me(), lock, Mode::Exclusive, token, &owns);
    while believe(worker) && tokio::time::Instant::now() < until && !worker.stopped() {
        if worker.chance(0.3) {
            locks::fenced_put(worker, lock, token).await;
        }
        let pause = worker.time(1.0, 400.0).min(Duration::from_millis(longest as u64));
        worker.stop().sleep(pause).await;
    }
}

fn delete(wanted: &Wanted<'_>) -> Command {
    only(Op::Delete(Delete { release_claims: true, ..Delete::new(Span::Key(wanted.key.clone())) }))
}

async fn release(worker: &mut Worker, wanted: &Wanted<'_>, token: u64) -> bool {
    let action = Action::Release { lock: wanted.lock.clone(), session: wanted.session.id(), token };
    let open = worker.begin(action);
    let ended = match worker.propose(delete(wanted)).await {
        Ok(Reply::Txn(reply)) => match reply.results.first() {
            Some(OpReply::Delete { deleted: 1, .. }) => Ended::Ok(Answer::Done),
            _ => Ended::Refused(NOT_HELD.to_owned()),
        },
        Ok(_) => Ended::Unknown,
        Err(ended) => ended,
    };
    let is_gone = matches!(&ended, Ended::Ok(_)) || ended == Ended::Refused(NOT_HELD.to_owned());
    open.end(ended);
    is_gone
}
