//! Transactions on the expiring keys `d/…`. The transactions set, keep, change, clear and compare
//! the keys' expiry times, which the code calls "ends".

use bytes::Bytes;
use ringfence_core::{Command, Compare, Op, Put, PutEnd, Relation, SetEnd, Target, Txn};

use crate::{history::Action, workload::worker::Worker};

const KEYS: usize = 3;
/// Every transaction writes this key, so that the checker can find the transaction's log entry even
/// if the client got no answer.
const MARKER: &str = "d/marker";

pub(in crate::workload) async fn expirer(mut worker: Worker) {
    while !worker.stopped() {
        let key = Bytes::from(format!("d/{}", worker.below(KEYS)));
        let time_ms = worker.time(1_000.0, 60_000.0).as_millis() as u64;
        let target = match worker.below(3) {
            0 => Target::End(0),
            1 => Target::End(time_ms),
            _ => Target::Clock(time_ms),
        };
        let (then, otherwise) = (ops(&mut worker, &key), ops(&mut worker, &key));
        let txn = Txn { compare: vec![Compare::new(key, Relation::Greater, target)], then, otherwise };
        worker.record(Action::Txn { txn: txn.clone() }, Command::Txn(txn)).await;
        worker.pause().await;
    }
}

fn ops(worker: &mut Worker, key: &Bytes) -> Vec<Op> {
    let after_ms = worker.time(20.0, 5_000.0).as_millis() as u64;
    let put = Put::new(key.clone(), worker.value());
    let op = match worker.below(7) {
        0 => Op::Put(put),
        1 => Op::Put(Put { end: PutEnd::Keep, ..put }),
        2 => Op::End(SetEnd { key: put.key, after_ms: None }),
        3 => Op::End(SetEnd { key: put.key, after_ms: Some(after_ms) }),
        _ => Op::Put(Put { end: PutEnd::AfterMs(after_ms), ..put }),
    };
    vec![op, Op::Put(Put::new(MARKER, worker.value()))]
}
