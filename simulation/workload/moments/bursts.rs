//! Sends several puts at once, so that they share a log entry. Some puts make their key's value
//! larger and others make it smaller, so a state at its memory limit refuses only some of the puts.

use futures::future::join_all;
use ringfence_probes::hooks::Happening;

use crate::workload::{keys, worker::Worker};

const KEYS: usize = 6;
const PADDING_MAX: usize = 120;

pub(super) async fn run(mut worker: Worker) {
    while worker.rests(500.0, 4_000.0).await {
        worker.common.testbed.emit_on_leader(Happening::BurstBegun);
        let kv = worker.client().kv();
        let pair = |number| (format!("b/{number}"), worker.value() + &"-".repeat(worker.below(PADDING_MAX)));
        let pairs: Vec<(String, String)> = (0..KEYS).map(pair).collect();
        join_all(pairs.iter().map(|(key, value)| keys::put(&worker, &kv, 0, key, value))).await;
    }
}
