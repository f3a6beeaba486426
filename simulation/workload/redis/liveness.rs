//! Checks that the cluster serves Redis clients once the faults are over.

use std::time::Duration;

use super::wire::{Socket, encode};
use crate::{
    history::{
        Server,
        redis::{Command, Reply},
    },
    workload::voters::serve_at_each_voter,
    world::World,
};

/// Checks at each voter that a new client can take a lock and receive a message within `bound`.
pub async fn liveness(world: &World, bound: Duration) {
    serve_at_each_voter(world, "a Redis client", bound, |world, server| async move {
        use_all(server, format!("live {}", world.recorder().now())).await.is_some()
    })
    .await;
}

async fn use_all(server: Server, name: String) -> Option<()> {
    let (mut socket, mut subscriber) = (Socket::open(server).await?, Socket::open(server).await?);
    let enter = Command::Enter { holder: name.clone(), ttl_ms: 1_000 };
    socket.ask(&encode(&name, &enter)).await.filter(|reply| *reply == Reply::Nil)?;
    subscriber.subscribe().await?;
    let publish = Command::Publish { message: name.clone() };
    socket.ask(&encode(&name, &publish)).await.filter(|reply| matches!(reply, Reply::Number(_)))?;
    while subscriber.message().await? != name {}
    Some(())
}
