//! Sends several puts at once, so that they share a log entry. Some puts make their key's value
//! larger and others make it smaller, so a state at its memory limit refuses only some of the puts.

use futures::future::join_all;
use ringfence_client::{Kv, Session};
use ringfence_probes::hooks::Happening;

use crate::workload::{keys, worker::Worker};

const KEYS: usize = 6;
/// The client retries this many of a burst's puts. Each has its own session, because the history
/// attributes a lost answer to a session.
const NUMBERED: usize = 4;
const PADDING_MAX: usize = 120;

pub(super) async fn run(mut worker: Worker) {
    let opened = join_all((0..NUMBERED).map(|_| worker.open_long_session())).await;
    let sessions: Vec<Session> = opened.into_iter().flatten().collect();
    while worker.rests(500.0, 4_000.0).await {
        worker.common.testbed.emit_on_leader(Happening::BurstBegun);
        let plain = worker.client().kv();
        let pair = |number| (format!("b/{number}"), worker.value() + &"-".repeat(worker.below(PADDING_MAX)));
        let pairs: Vec<(String, String)> = (0..KEYS).map(pair).collect();
        let puts = pairs.iter().enumerate().map(|(place, pair)| put(&worker, &plain, sessions.get(place), pair));
        join_all(puts).await;
    }
    for session in sessions {
        worker.end_session(session).await;
    }
}

async fn put(worker: &Worker, plain: &Kv, session: Option<&Session>, (key, value): &(String, String)) {
    let (kv, session) = match session.filter(|session| session.is_valid()) {
        Some(session) => (session.kv(), session.id()),
        None => (plain.clone(), 0),
    };
    // The history has the result.
    let _ = keys::put(worker, &kv, session, key, value).await;
}
