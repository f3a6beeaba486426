//! Workers that read keys and locks. They make linearizable reads on every server, and stale reads
//! with and without a minimum revision. They also read on servers that have just lost leadership.

use std::time::Duration;

use rand::RngExt;
use ringfence_client::{Claim, Client, Error, GetOptions, KeyValue, RangeResult};
use ringfence_probes::hooks::Happening;

use super::{draw, elections, ended, worker::Worker};
use crate::history::{Action, Answer, Ended, Read, Seen};

pub(super) async fn reader(mut worker: Worker) {
    while !worker.stopped() {
        let client = match worker.chance(0.6) {
            true => match worker.any_server() {
                Some(server) => worker.at(server),
                None => worker.client(),
            },
            false => worker.client(),
        };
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
    let key = worker.key();
    let (action, options) = match worker.below(5) {
        0 => (Action::List { prefix: "k/".to_owned(), read: how }, GetOptions::prefix("k/")),
        _ => (Action::Get { key: key.clone(), read: how }, GetOptions::key(&key)),
    };
    let options = match how {
        Read::Linearizable => options,
        Read::Stale { min_revision } => options.min_revision(min_revision),
    };
    let done = worker.call(action, client.kv().get_with(options), answered, ended::read).await;
    drop(done);
}

/// Reads all keys at a somewhat older revision.
async fn read_past(worker: &mut Worker, client: &Client) {
    let behind = draw::count(&mut worker.rng, 1, 300);
    let revision = worker.seen().saturating_sub(behind).max(1);
    let action = Action::List { prefix: "k/".to_owned(), read: Read::Stale { min_revision: 0 } };
    let open = worker.recorder().call(worker.me(), action);
    match client.kv().get_with(GetOptions::prefix("k/").at_revision(revision)).await {
        Ok(read) => open.end(Ended::Ok(Answer::Read { found: read.kvs.iter().map(seen).collect(), revision })),
        Err(error) => open.end(ended::read(&error)),
    }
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
        worker.recorder().call(worker.me(), action).end(Ended::Ok(Answer::Read { found, revision }));
        revision = version.kv.mod_revision - 1;
    }
}

pub(super) fn answered(read: &RangeResult) -> Answer {
    Answer::Read { found: read.kvs.iter().map(seen).collect(), revision: read.revision }
}

/// Converts a key and its value to the form that the history records.
pub(super) fn seen(kv: &KeyValue) -> Seen {
    Seen {
        key: String::from_utf8_lossy(&kv.key).into_owned(),
        value: String::from_utf8_lossy(&kv.value).into_owned(),
        mod_revision: kv.mod_revision,
    }
}

/// A worker that describes locks and elections.
pub(super) async fn describer(mut worker: Worker) {
    while !worker.stopped() {
        let locks = worker.common.weights.locks.len();
        let elections = worker.common.weights.elections as usize;
        let name = match worker.below(locks + elections) {
            number if number < locks => super::locks::name(number),
            number => elections::name(number - locks),
        };
        let client = match worker.any_server() {
            Some(server) => worker.at(server),
            None => worker.client(),
        };
        match name.starts_with("e/") && worker.chance(0.5) {
            true => leader(&mut worker, &client, &name).await,
            false => drop(describe(&worker, &client, &name).await),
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

/// Describes a lock, linearizably.
pub(super) async fn describe(worker: &Worker, client: &Client, lock: &str) -> Result<(), Error> {
    let tokens = |claims: &[Claim]| claims.iter().map(|claim| claim.token).collect();
    let action = Action::Describe { lock: lock.to_owned() };
    let answer = |queue: &ringfence_client::LockDescription| Answer::Queue {
        owners: tokens(&queue.owners),
        waiters: tokens(&queue.waiters),
        revision: queue.revision,
    };
    worker.call(action, client.locks().describe(lock, 0), answer, ended::read).await?;
    Ok(())
}
