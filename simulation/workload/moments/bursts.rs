//! Sends several puts at once, so that they share an entry. Some need more memory than the values
//! that they replace and some less, so a full state refuses only some of them.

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
