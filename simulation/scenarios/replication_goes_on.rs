//! Each follower in turn is cut off in one or both directions, and must catch up soon afterwards.
//!
//! The scenario guards against openraft's issue 1828: replication to a follower stays stuck after a
//! partition, because an unanswered request blocks the next one. To cause such unanswered requests,
//! the scenario cuts links during appends and snapshot transfers, and for many different durations.

use std::time::Duration;

use tracing::info;

use super::steps::{ABOVE, agreed, same_index, same_state};
use crate::{
    workload::Stop,
    world::{Machine, World, client, until},
};

/// Machine of the client that writes.
const WRITER: u32 = 1;
/// The lengths of the cuts.
const CUTS_MS: [u64; 7] = [20, 150, 400, 1_100, 2_500, 6_000, 20_000];

pub(super) async fn script(world: World) -> Result<(), String> {
    let all = world.servers();
    world.on_client(ABOVE, agreed(all.clone(), 0)).await?;
    let over = Stop::new();
    let writing = world.spawn_on_client(WRITER, write(all.clone(), over.clone()));
    for (round, cut_ms) in CUTS_MS.into_iter().enumerate() {
        for way in ["both", "to", "from"] {
            let leader = world.on_client(ABOVE, agreed(all.clone(), 0)).await?;
            let followers: Vec<u64> = all.iter().copied().filter(|id| *id != leader).collect();
            let follower = followers[round % followers.len()];
            cut(&world, leader, follower, way, false);
            tokio::time::sleep(Duration::from_millis(cut_ms)).await;
            cut(&world, leader, follower, way, true);
            info!(leader, follower, way, cut_ms, "healed");
            let caught_up = caught_up(all.clone(), follower);
            let why = |why| format!("server {follower}, cut off ({way} the leader) for {cut_ms} ms: {why}");
            world.on_client(ABOVE, caught_up).await.map_err(why)?;
        }
    }
    over.stop();
    writing.await.map_err(|error| error.to_string())??;
    world.on_client(ABOVE, same_state(all)).await
}

fn cut(world: &World, leader: u64, follower: u64, way: &str, up: bool) {
    let (leader, follower) = (Machine::Server(leader), Machine::Server(follower));
    if way != "from" {
        world.link(leader, follower, up);
    }
    if way != "to" {
        world.link(follower, leader, up);
    }
}

/// Writes until `over` is set.
async fn write(servers: Vec<u64>, over: Stop) -> Result<(), String> {
    let client = client(&servers, Duration::from_secs(2))?;
    let mut number = 0_u64;
    while !over.stopped() {
        number += 1;
        let _ = client.kv().put(format!("key {}", number % 7), format!("{number}")).await;
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    Ok(())
}

/// Waits until the follower has applied everything that the other servers have applied by now.
async fn caught_up(all: Vec<u64>, follower: u64) -> Result<(), String> {
    let mut newest = 0;
    for id in &all {
        newest = newest.max(crate::world::status(*id).await?.applied_index);
    }
    until("the follower to catch up", || async {
        let applied = crate::world::status(follower).await?.applied_index;
        if applied >= newest { Ok(()) } else { Err(format!("it has applied {applied} of {newest}")) }
    })
    .await?;
    let _ = same_index(all).await;
    Ok(())
}
