//! Reads on a follower just as a write is acknowledged, while an earlier read on that follower
//! still waits for the leader's confirmation.

use ringfence_client::{GetOptions, Kv};
use ringfence_probes::hooks::Happening;

use crate::{
    history::{Action, Read},
    workload::{ended, keys, reads::answered, worker::Worker},
};

pub(super) async fn run(mut worker: Worker) {
    while worker.rests(1_000.0, 5_000.0).await {
        let Some(follower) = worker.any_follower() else { continue };
        worker.common.testbed.emit(follower, Happening::ReadFollowsWrite);
        let (writer, reader) = (worker.client().kv(), worker.at(follower).kv());
        let (key, value) = (worker.key(), worker.value());
        // Delay the write, so that the leader gives the earlier read a read index that precedes the
        // write.
        let head_start = worker.time(10.0, 60.0);
        let write_then_read = async {
            tokio::time::sleep(head_start).await;
            drop(keys::put(&worker, &writer, 0, &key, &value).await);
            get(&worker, &reader, &key).await;
        };
        futures::join!(get(&worker, &reader, &key), write_then_read);
    }
}

async fn get(worker: &Worker, kv: &Kv, key: &str) {
    let action = Action::Get { key: key.to_owned(), read: Read::Linearizable };
    drop(worker.call(action, kv.get_with(GetOptions::key(key)), answered, ended::read).await);
}
