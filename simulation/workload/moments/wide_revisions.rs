//! Writes and watches revisions of many parts. A fault that one part triggers then strikes while
//! the client has some parts, but not all.

use ringfence_core::{Command, Op, Put, Txn};

use crate::workload::{watches, worker::Worker};

const PREFIX: &str = "wide/";
const KEYS: usize = 20;

pub(super) async fn write(mut worker: Worker) {
    while worker.rests(1_500.0, 6_000.0).await {
        let then = (0..KEYS).map(|key| Op::Put(Put::new(format!("{PREFIX}{key}"), worker.value()))).collect();
        drop(worker.propose(Command::Txn(Txn { then, ..Txn::default() })).await);
    }
}

pub(super) async fn watch(mut worker: Worker) {
    while worker.rests(10.0, 300.0).await {
        watches::watch_prefix(&mut worker, PREFIX).await;
    }
}
