//! A worker that sends bursts of reads, writes and watches without waiting for replies.

use rand::RngExt as _;

use super::client::{Client, GROUP, Session};
use crate::{
    history::zookeeper::{Change, ReadKind, Request, WatchKind},
    workload::worker::Worker,
};

const PARENT: &str = "/app";
/// The number of child nodes. It is small, so that requests and watches often hit the same node.
const CHILDREN: usize = 3;

pub(in crate::workload) async fn pipeliner(mut worker: Worker) {
    // This must match the setting in `World::settings`.
    let is_linearizable = worker.common.testbed.plan().seed.is_multiple_of(3);
    worker.recorder().add(|history| history.zookeeper_reads_linearizably = is_linearizable);
    let mut session = Session::default();
    while !worker.stopped() {
        if let Some(mut client) = session.connect_anywhere(&mut worker).await {
            bursts(&mut worker, &mut client).await;
            client.leave(&mut worker).await;
        }
    }
}

async fn bursts(worker: &mut Worker, client: &mut Client<'_>) -> Option<()> {
    loop {
        let requests = match worker.chance(0.01) {
            // Send more writes than the server proposes in one group.
            true => (0..80).map(|_| Request::Write(changes(worker))).collect(),
            false => (0..=worker.below(8)).map(|_| request(worker)).collect(),
        };
        client.send(requests).await?;
        if worker.chance(0.3) {
            // A ping overtakes the requests that are still under way.
            client.listen(worker.time(1.0, 30.0), |_| false).await?;
            client.ping().await?;
        }
        if worker.stopped() || worker.chance(0.1) {
            return Some(());
        }
        if worker.chance(0.3) {
            client.call(request(worker)).await?;
        }
        client.listen(worker.time(2.0, 1_000.0), |_| false).await?;
    }
}

fn child(worker: &mut Worker) -> String {
    format!("{PARENT}/{}", worker.below(CHILDREN))
}

fn request(worker: &mut Worker) -> Request {
    let (path, watch) = (if worker.chance(0.15) { PARENT.to_owned() } else { child(worker) }, worker.chance(0.5));
    match worker.below(230) {
        // Add persistent watches only rarely, since they stay active and would hide bugs in
        // one-shot watches.
        0 => Request::AddWatch(WatchKind::Persistent, path),
        1 if watch => Request::AddWatch(WatchKind::Recursive, PARENT.to_owned()),
        1..10 => Request::Sync,
        10..35 => Request::Read { kind: ReadKind::Exists, path, watch },
        35..75 => Request::Read { kind: ReadKind::Data, path, watch },
        75..85 => Request::Read { kind: ReadKind::Children, path, watch },
        85..105 => Request::Read { kind: ReadKind::Children, path: PARENT.to_owned(), watch },
        105..115 => Request::Read { kind: ReadKind::Children, path: GROUP.to_owned(), watch: true },
        115..118 => Request::Read { kind: ReadKind::Exists, path: GROUP.to_owned(), watch },
        118 => Request::Write(vec![Change::Create { path: GROUP.to_owned(), data: worker.value(), is_queued: false }]),
        119 | 120 => {
            Request::Write(vec![Change::Create { path: format!("{GROUP}/m-"), data: worker.value(), is_queued: true }])
        }
        200.. => Request::Other(worker.rng.random()),
        _ => Request::Write(changes(worker)),
    }
}

fn changes(worker: &mut Worker) -> Vec<Change> {
    let (path, kind) = (child(worker), worker.below(12));
    let create = |path: &str| Change::Create { path: path.to_owned(), data: worker.value(), is_queued: false };
    let set = |path: &str| Change::Set { path: path.to_owned(), data: worker.value() };
    let delete = Change::Delete { path: path.clone() };
    match kind {
        0 => vec![create(PARENT)],
        1..4 => vec![create(&path)],
        4 => vec![delete],
        5 => vec![delete, create(&path)],
        6 => vec![set(PARENT), delete],
        7 => vec![set(&path), set(PARENT)],
        _ => vec![set(&path)],
    }
}
