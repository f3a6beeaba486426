//! Compacts the history up to a revision in which a key was written, and then reads at exactly that
//! revision. The reads go both to members that applied the revision themselves and to members that
//! got it from a snapshot.

use ringfence_client::GetOptions;

use crate::{
    history::{Action, Answer, Ended},
    workload::{ended, keys, worker::Worker},
};

const READS: usize = 12;

pub(super) async fn run(mut worker: Worker) {
    while worker.rests(2_000.0, 12_000.0).await {
        let (kv, key, value) = (worker.client().kv(), worker.key(), worker.value());
        let Ok(revision) = keys::put(&worker, &kv, 0, &key, &value).await else { continue };
        let done = |_: &_| Answer::Wrote { revision };
        if worker.call(Action::Compact { revision }, kv.compact(revision), done, |_| Ended::Unknown).await.is_err() {
            continue;
        }
        for _ in 0..READS {
            read_at(&mut worker, revision).await;
            if !worker.rests(50.0, 1_500.0).await {
                return;
            }
        }
    }
}

async fn read_at(worker: &mut Worker, revision: u64) {
    let Some(server) = worker.any_server() else { return };
    let (kv, action) = (worker.at(server).kv(), Action::ListAt { prefix: "k/".to_owned(), revision });
    let read = kv.get_with(GetOptions::prefix("k/").at_revision(revision));
    worker.call(action, read, |read| keys::answered(read, revision), ended::read).await.ok();
}
