//! Checks that the cluster serves ZooKeeper clients once the faults are over.

use std::time::Duration;

use super::client::Session;
use crate::{
    history::{
        Recorder, Server,
        zookeeper::{Answer, Change, Request},
    },
    workload::voters::{MACHINE, serve_at_each_voter},
    world::World,
};

/// Checks at each voter that a new client can write within `bound`.
pub async fn liveness(world: &World, bound: Duration) {
    serve_at_each_voter(world, "a ZooKeeper client", bound, |world, server| async move {
        write(world.recorder(), server).await == Some(Answer::Done)
    })
    .await;
}

async fn write(recorder: &Recorder, server: Server) -> Option<Answer> {
    let mut session = Session::default();
    let mut client = session.connect(recorder.clone(), MACHINE, server).await?;
    let create =
        Change::Create { path: "/live-".to_owned(), data: format!("live {}", recorder.now()), is_queued: true };
    client.call(Request::Write(vec![create])).await.filter(|answer| *answer == Answer::Done)?;
    client.close().await
}
