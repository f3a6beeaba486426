//! Writes keys under a prefix, compacts their history, and records the contents of a view after
//! each write.

use ringfence_client::{KeyValue, Op, Txn};
use ringfence_patterns::View;

use super::process::Process;
use crate::history::patterns::{NAME, Note, VIEWED};

pub(super) const BEHIND: &str = "view fell behind";

/// Two values of this size are enough to make the server send a snapshot in several parts.
const LARGE_BYTES: usize = 33_000;

pub(super) async fn run(process: Process) {
    let decode = |kv: &KeyValue| String::from_utf8_lossy(kv.value.trim_ascii_end()).parse::<u64>();
    let view = View::start(&process.client, VIEWED, decode);
    let observing = async {
        let mut view = view.clone();
        loop {
            view.changed().await;
            record_view(&process, &view, 0);
        }
    };
    let writing = async {
        while !process.calm.stopped() {
            process.pause(1500).await;
            if view.behind().is_some() {
                ringfence_probes::hit(BEHIND);
            }
            if process.mishap(5) {
                process.compact().await;
            }
            write(&process, &view).await;
        }
    };
    if process.live(40_000, async { futures::future::join(writing, observing).await.0 }).await {
        // Write once more, and wait for the view to show the write. A stuck view keeps this process
        // from finishing, which fails the seed.
        write(&process, &view).await;
    }
}

/// Changes either two keys in one revision, or one key outside the prefix. Then waits for the view
/// to catch up.
async fn write(process: &Process, view: &View<u64>) {
    let change = |group: &str| {
        let key = format!("{VIEWED}{group}{}", process.draw(4));
        match process.draw(6) {
            0 | 1 => Op::delete(key),
            2 => Op::put(key, "junk"),
            _ => Op::put(key, process.unique().to_string()),
        }
    };
    let large = |key: &str| Op::put(format!("{VIEWED}{key}"), format!("{:<LARGE_BYTES$}", process.unique()));
    let txn = if view.is_loaded() && view.get("large-1").is_none() {
        Txn::new().then(large("large-1")).then(large("large-2"))
    } else if process.mishap(5) {
        Txn::new().then(Op::put(NAME, "outside"))
    } else {
        Txn::new().then(change("a")).then(change("z"))
    };
    if let Ok(written) = process.client.kv().txn(txn).await {
        view.wait_for(written.revision).await;
        record_view(process, view, written.revision);
    }
}

fn record_view(process: &Process, view: &View<u64>, awaited: u64) {
    process.note(view.read(|revision, values| {
        let values = values.iter().map(|(key, value)| (key.clone(), **value)).collect();
        Note::Viewed { revision, awaited, values }
    }));
}
