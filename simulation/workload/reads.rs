//! Workers that read keys and locks. They make linearizable reads on every server, and stale reads
//! with and without a minimum revision. They also read on servers that have just lost leadership.

use std::time::Duration;

use rand::RngExt;
use ringfence_client::{Client, GetOptions};
use ringfence_probes::hooks::Happening;

use super::{
    draw, elections, ended,
    keys::{answered, read_key, seen},
    locks,
    worker::Worker,
};
use crate::history::{Action, Answer, Ended, Read};

pub(super) async fn reader(mut worker: Worker) {
    while !worker.stopped() {
        #[cfg(madsim)]
        if worker.draws_etcd() {
            super::plain::etcd_keys::read(&mut worker).await;
            worker.pause().await;
            continue;
        }
        let client = if worker.chance(0.6) { worker.any_client() } else { worker.client() };
        let how = match worker.below(10) {
            0..6 => Read::Linearizable,
            6..9 => Read::Stale { min_revision: worker.seen() },
            _ => Read::Stale { min_revision: 0 },
        };
        match worker.below(8) {
            0 => read_past(&mut worker, &client).await,
            1 => read_history(&mut worker, &client).await,
            _ => read(&mut worker, &client, how).await,
        }
        worker.pause().await;
    }
}

/// The interval at which [`former_reader`] checks for a new leader.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The timeout of a read on a former leader. It is short, so that a client that can't reach that
/// server tries again before the server learns of its successor.
const SOON: Duration = Duration::from_millis(300);

/// A worker that reads on a former leader, while that server may not know of its successor.
pub(super) async fn former_reader(mut worker: Worker) {
    let mut led = None;
    while !worker.stopped() {
        let leader = worker.common.testbed.leader();
        let former = led.filter(|former| leader.is_some_and(|leader| leader != *former));
        led = leader.or(led);
        if let Some(former) = former {
            for _ in 0..20 {
                let client = worker.at(former).with_deadline(SOON);
                read(&mut worker, &client, Read::Linearizable).await;
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// A worker that makes stale reads on a server that has just received a snapshot, during the
/// installation and shortly after.
pub(super) async fn newcomer_reader(mut worker: Worker) {
    let mut happens = worker.common.testbed.on_happening();
    let stop = worker.stop();
    while let Some(Some((_, server, happening))) = stop.or(happens.recv()).await {
        if happening != Happening::SnapshotReceived {
            continue;
        }
        for _ in 0..10 {
            let client = worker.at(server).with_deadline(SOON);
            let min_revision = if worker.chance(0.5) { 0 } else { worker.seen() };
            read(&mut worker, &client, Read::Stale { min_revision }).await;
            tokio::time::sleep(POLL_INTERVAL / 4).await;
        }
    }
}

/// Reads one key, or all keys.
async fn read(worker: &mut Worker, client: &Client, how: Read) {
    let key = Some(worker.key()).filter(|_| worker.chance(0.8));
    read_key(worker, client, key, how).await;
}

/// Reads all keys at a somewhat older revision.
async fn read_past(worker: &mut Worker, client: &Client) {
    let behind = draw::count(&mut worker.rng, 1, 300);
    let revision = worker.seen().saturating_sub(behind).max(1);
    let action = Action::List { prefix: "k/".to_owned(), read: Read::Stale { min_revision: 0 } };
    let open = worker.begin(action);
    let read = client.kv().get_with(GetOptions::prefix("k/").at_revision(revision)).await;
    open.end(read.map_or_else(|error| ended::read(&error), |read| Ended::Ok(answered(&read, revision))));
}

/// Reads a key's versions. Each version is recorded as a read at the revision just before the next
/// version.
async fn read_history(worker: &mut Worker, client: &Client) {
    let key = worker.key();
    let Ok(history) = client.kv().history(&key, 20).await else { return };
    let mut revision = history.revision;
    for version in history.versions {
        let action = Action::Get { key: key.clone(), read: Read::Stale { min_revision: 0 } };
        let found = if version.deleted { Vec::new() } else { vec![seen(&version.kv)] };
        worker.begin(action).end(Ended::Ok(Answer::Read { found, revision }));
        revision = version.kv.mod_revision - 1;
    }
}

/// A worker that describes locks and elections.
pub(super) async fn describer(mut worker: Worker) {
    while !worker.stopped() {
        let locks = worker.common.weights.locks.len();
        let elections = worker.common.weights.elections as usize;
        let name = match worker.below(locks + elections) {
            number if number < locks => locks::name(number),
            number => elections::name(number - locks),
        };
        let client = worker.any_client();
        match name.starts_with("e/") && worker.chance(0.5) {
            true => leader(&mut worker, &client, &name).await,
            false => locks::describe(&worker, &client, &name).await,
        }
        worker.pause().await;
    }
}

/// Asks once for the leader, as a polling observer does.
async fn leader(worker: &mut Worker, client: &Client, election: &str) {
    if let Ok(view) = client.election(election).leader().await {
        let observer = worker.rng.random();
        elections::observed(worker, observer, election, &view);
    }
}
