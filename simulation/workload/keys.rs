//! Workers that write keys with puts, swaps, deletions and transactions, inside or outside a
//! session, and a worker that compacts the keys' history.

use ringfence_client::{Compare, Error, Kv, Op, PutOptions, PutResult, Session, Txn};

use super::{
    draw, ended,
    worker::{Attempts, Worker},
};
use crate::{
    history::{Action, Answer, text},
    testbed,
};

/// Returns the name of one of the keys that all writers share.
pub(super) fn key(number: u64) -> String {
    format!("k/{number}")
}

impl Worker {
    /// Draws one of the shared keys, favouring the first ones.
    pub(super) fn key(&mut self) -> String {
        let keys = self.common.weights.keys;
        key(draw::count(&mut self.rng, 1, keys))
    }
}

/// A worker that writes keys. With `numbered`, it writes within sessions, so that the cluster
/// recognizes retries.
pub(super) async fn writer(mut worker: Worker, numbered: bool) {
    let mut session: Option<Session> = None;
    let mut known = None;
    while !worker.stopped() {
        if numbered && session.as_ref().is_none_or(|session| !session.is_valid()) {
            session = worker.open_session().await;
            if session.is_none() {
                worker.pause().await;
                continue;
            }
        }
        let kv = match &session {
            Some(session) => session.kv(),
            None => worker.client().kv(),
        };
        known = write(&mut worker, &kv, session.as_ref().map_or(0, Session::id), known).await;
        worker.pause().await;
        if worker.chance(0.01)
            && let Some(session) = session.take()
        {
            worker.end_session(session).await;
        }
    }
    if let Some(session) = session {
        worker.end_session(session).await;
    }
}

/// Makes one write. `known` is a key with its last known value, which a swap can expect. Returns
/// the `known` to pass to the next write.
async fn write(
    worker: &mut Worker,
    kv: &Kv,
    session: u64,
    known: Option<(String, Option<String>)>,
) -> Option<(String, Option<String>)> {
    let key = worker.key();
    let value = worker.value();
    match worker.below(11) {
        0..4 => {
            let done = put(worker, kv, session, &key, &value).await;
            done.is_ok().then_some((key, Some(value)))
        }
        4..7 => {
            // Usually expect the last known value, so that the swap can succeed.
            let (key, expected) = known.unwrap_or((key, None));
            swap(worker, kv, key, expected, value).await
        }
        7..9 => {
            put_all(worker, kv).await;
            None
        }
        9 => {
            let done = delete(worker, kv, &key).await;
            done.is_ok().then_some((key, None))
        }
        _ => {
            put_next(worker, kv, value).await;
            None
        }
    }
}

pub(super) async fn put(worker: &Worker, kv: &Kv, session: u64, key: &str, value: &str) -> Result<u64, Error> {
    let action = Action::Put { key: key.to_owned(), value: value.to_owned(), session };
    let answer = |done: &ringfence_client::PutResult| Answer::Wrote { revision: done.revision };
    Ok(worker.call(action, kv.put(key, value), answer, ended::write).await?.revision)
}

/// Writes a key if it has the expected value, and otherwise reads it. Returns the key and its
/// resulting value.
async fn swap(
    worker: &Worker,
    kv: &Kv,
    key: String,
    expected: Option<String>,
    value: String,
) -> Option<(String, Option<String>)> {
    let compare = match &expected {
        Some(expected) => Compare::value(&key).equals(expected),
        None => Compare::absent(&key),
    };
    let txn = Txn::new().when(compare).then(Op::put(&key, &value)).otherwise(Op::get(&key));
    let action = Action::Swap { key: key.clone(), expected, value: value.clone() };
    let done = worker.call(action, kv.txn(txn), conditional, ended::write).await.ok()?;
    let there = match done.results.first() {
        _ if done.succeeded => Some(value),
        Some(ringfence_client::OpResult::Range(found)) => found.kvs.first().map(|kv| text(&kv.value)),
        _ => None,
    };
    Some((key, there))
}

/// Puts a key with a sequential name.
async fn put_next(worker: &mut Worker, kv: &Kv, value: String) {
    let prefix = ["q/a-", "q/b-"][worker.below(2)];
    let action = Action::PutNext { prefix: prefix.to_owned(), value: value.clone() };
    let answer = |done: &PutResult| Answer::Named { key: text(&done.key), revision: done.revision };
    let put = kv.put_with(prefix, value, PutOptions::new().sequential());
    worker.call(action, put, answer, ended::write).await.ok();
}

async fn put_all(worker: &mut Worker, kv: &Kv) {
    let mut pairs: Vec<(String, String)> = Vec::new();
    for _ in 0..worker.below(3) + 2 {
        let key = worker.key();
        if pairs.iter().all(|(other, _)| *other != key) {
            pairs.push((key, worker.value()));
        }
    }
    let txn = pairs.iter().fold(Txn::new(), |txn, (key, value)| txn.then(Op::put(key, value)));
    let answer = |done: &ringfence_client::TxnResult| Answer::Wrote { revision: done.revision };
    let done = worker.call(Action::PutAll { pairs }, kv.txn(txn), answer, ended::write).await;
    drop(done);
}

async fn delete(worker: &Worker, kv: &Kv, key: &str) -> Result<(), Error> {
    let answer = |done: &ringfence_client::DeleteResult| match done.deleted {
        0 => Answer::Unchanged { revision: done.revision },
        _ => Answer::Wrote { revision: done.revision },
    };
    let action = Action::Delete { key: key.to_owned() };
    worker.call(action, kv.delete(key), answer, ended::write).await?;
    Ok(())
}

/// Converts the result of a transaction with a comparison.
pub(super) fn conditional(done: &ringfence_client::TxnResult) -> Answer {
    match done.succeeded {
        true => Answer::Wrote { revision: done.revision },
        false => Answer::Unchanged { revision: done.revision },
    }
}

/// A worker that compacts the history, up to a revision somewhat older than the newest revision
/// that its client has seen.
pub(super) async fn compactor(mut worker: Worker) {
    while !worker.stopped() {
        worker.rest(300.0, 10_000.0).await;
        let behind = draw::count(&mut worker.rng, 1, 300);
        let revision = testbed::forgettable(&worker.common.testbed, worker.seen().saturating_sub(behind));
        if revision == 0 || worker.stopped() {
            continue;
        }
        let kv = worker.client().kv();
        let attempts = Attempts::new(0);
        let done = worker
            .call(
                Action::Compact { revision },
                kv.compact(revision),
                |_| Answer::Wrote { revision },
                |error| ended::repeated(error, attempts.all_answered()),
            )
            .await;
        drop(done);
    }
}
