//! Workers that write keys with puts, swaps, deletions and transactions, inside or outside a
//! session, and a worker that compacts the keys' history.

use ringfence_client::{
    Client, Compare, DeleteOptions, Error, GetOptions, KeyValue, Kv, Op, PutOptions, PutResult, RangeResult, Session,
    Txn,
};

use super::{
    draw, ended,
    worker::{Attempts, Worker},
};
use crate::{
    history::{Action, Answer, Read, Seen, text},
    testbed,
};

impl Worker {
    /// Draws one of the shared keys, favouring the first ones.
    pub(super) fn key(&mut self) -> String {
        format!("k/{}", draw::count(&mut self.rng, 1, self.common.weights.keys))
    }
}

/// A worker that writes keys. With `numbered`, it writes within sessions, so that the cluster
/// recognizes retries. Some others write as the command line does, with an id for each write.
pub(super) async fn writer(mut worker: Worker, numbered: bool) {
    #[cfg(madsim)]
    worker.draw_retry_policy();
    let is_single = !numbered && worker.chance(0.5);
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
        #[cfg(madsim)]
        if !numbered && worker.draws_etcd() {
            super::plain::etcd_keys::write(&mut worker).await;
            worker.pause().await;
            continue;
        }
        let kv = match &session {
            Some(session) => session.kv(),
            // Each command is a new process, which begins at any member.
            None if is_single => worker.any_client().kv_for_single_write(),
            None => worker.client().kv(),
        };
        known = write(&mut worker, &kv, session.as_ref().map_or(0, Session::id), known).await;
        if let Some((key, _)) = known.clone().filter(|_| worker.chance(0.2)) {
            let client = worker.any_client();
            read_key(&worker, &client, Some(key), Read::Linearizable).await;
        }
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
        0..4 => put(worker, kv, session, &key, &value).await.is_ok().then_some((key, Some(value))),
        4..7 => {
            // Usually expect the last known value, so that the swap can succeed.
            let (key, expected) = known.unwrap_or((key, None));
            // A write that reads needs a session, so single writes swap only without the read.
            let reads = worker.chance(0.7);
            swap(worker, kv, key, expected, value, reads).await
        }
        7..9 => {
            put_all(worker, kv).await;
            None
        }
        9 => delete(worker, kv, &key).await.then_some((key, None)),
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

/// Writes a key if it has the expected value, and otherwise reads it if `reads`. Returns the key
/// and its resulting value, if that is known.
async fn swap(
    worker: &Worker,
    kv: &Kv,
    key: String,
    expected: Option<String>,
    value: String,
    reads: bool,
) -> Option<(String, Option<String>)> {
    let compare = match &expected {
        Some(expected) => Compare::value(&key).equals(expected),
        None => Compare::absent(&key),
    };
    let txn = Txn::new().when(compare).then(Op::put(&key, &value));
    let txn = if reads { txn.otherwise(Op::get(&key)) } else { txn };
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
    worker.call(Action::PutAll { pairs }, kv.txn(txn), answer, ended::write).await.ok();
}

async fn delete(worker: &mut Worker, kv: &Kv, key: &str) -> bool {
    // The range holds only that key.
    let keys = if worker.chance(0.3) { DeleteOptions::range(key, format!("{key}\0")) } else { DeleteOptions::key(key) };
    let answer = |done: &ringfence_client::DeleteResult| match done.deleted {
        0 => Answer::Unchanged { revision: done.revision },
        _ => Answer::Wrote { revision: done.revision },
    };
    worker.call(Action::Delete { key: key.to_owned() }, kv.delete_with(keys), answer, ended::write).await.is_ok()
}

/// Converts the result of a transaction with a comparison.
pub(super) fn conditional(done: &ringfence_client::TxnResult) -> Answer {
    match done.succeeded {
        true => Answer::Wrote { revision: done.revision },
        false => Answer::Unchanged { revision: done.revision },
    }
}

/// A worker that compacts the history, up to the newest revision that its client has seen, or a
/// somewhat older one.
pub(super) async fn compactor(mut worker: Worker) {
    while !worker.stopped() {
        worker.rest(300.0, 10_000.0).await;
        let behind = draw::count(&mut worker.rng, 1, if worker.common.weights.is_small { 20 } else { 300 }) - 1;
        let revision = testbed::forgettable(&worker.common.testbed, worker.seen().saturating_sub(behind));
        if revision == 0 || worker.stopped() {
            continue;
        }
        #[cfg(madsim)]
        if worker.draws_etcd() {
            super::plain::etcd_keys::compact(&mut worker, revision).await;
            continue;
        }
        let kv = worker.client().kv();
        let attempts = Attempts::new(0);
        let failed = |error: &_| ended::repeated(error, attempts.all_answered());
        let answer = |_: &_| Answer::Wrote { revision };
        worker.call(Action::Compact { revision }, kv.compact(revision), answer, failed).await.ok();
    }
}

/// Reads this key, or all keys if it is `None`.
pub(super) async fn read_key(worker: &Worker, client: &Client, key: Option<String>, how: Read) {
    let (action, options) = match key {
        None => (Action::List { prefix: "k/".to_owned(), read: how }, GetOptions::prefix("k/")),
        Some(key) => (Action::Get { key: key.clone(), read: how }, GetOptions::key(&key)),
    };
    let options = match how {
        Read::Linearizable => options,
        Read::Stale { min_revision } => options.min_revision(min_revision),
    };
    worker.call(action, client.kv().get_with(options), |read| answered(read, read.revision), ended::read).await.ok();
}

/// Converts a read's result to the answer for this revision.
pub(super) fn answered(read: &RangeResult, revision: u64) -> Answer {
    Answer::Read { found: read.kvs.iter().map(seen).collect(), revision }
}

/// Converts a key and its value to the form that the history records.
pub(super) fn seen(kv: &KeyValue) -> Seen {
    Seen::new(&kv.key, &kv.value, kv.mod_revision)
}
