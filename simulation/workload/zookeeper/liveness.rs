//! Checks that the cluster serves ZooKeeper clients once the faults are over.

use std::time::Duration;

use ringfence_core::levels::LEVEL_TREE;
use tokio::time::{sleep, timeout};

use super::client::Session;
use crate::{
    history::{
        ClientId, Liveness, Recorder, Server,
        zookeeper::{Answer, Change, Request},
    },
    world::World,
};

const MACHINE: ClientId = 1;
const PAUSE: Duration = Duration::from_millis(200);

/// Makes a new client write at each voter within `bound`, unless faults have broken off the
/// upgrade.
pub async fn liveness(world: &World, bound: Duration) {
    let recorder = world.recorder();
    if !recorder.read(|history| history.entries.values().any(|entry| entry.level >= Some(LEVEL_TREE))) {
        return;
    }
    for server in world.servers() {
        let (from, there) = (recorder.now(), world.clone());
        let served = world.on_client(MACHINE, async move {
            let trying = async {
                while must_serve(&there, server) && write(there.recorder(), server).await != Some(Answer::Done) {
                    sleep(PAUSE).await;
                }
            };
            timeout(bound, trying).await.map_err(|_| "no attempt succeeded".to_owned())
        });
        let served = served.await;
        let (what, done) = (format!("a ZooKeeper client at server {server}"), served.is_ok().then(|| recorder.now()));
        recorder.liveness(Liveness { what, from, done, last: served.err().unwrap_or_default() });
    }
}

fn must_serve(world: &World, server: Server) -> bool {
    let voters = world.recorder().read(|history| history.voters.last().map(|voters| voters.groups.concat()));
    world.is_up(server) && voters.is_none_or(|voters| voters.contains(&server))
}

async fn write(recorder: &Recorder, server: Server) -> Option<Answer> {
    let mut session = Session::default();
    let mut client = session.connect(recorder.clone(), MACHINE, server).await?;
    let create =
        Change::Create { path: "/live-".to_owned(), data: format!("live {}", recorder.now()), is_queued: true };
    client.call(Request::Write(vec![create])).await.filter(|answer| *answer == Answer::Done)?;
    client.close().await
}
