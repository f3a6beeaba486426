//! During the removal of a voter, the leader is cut off with one other server. These two servers
//! are two of the four old voters, and two of the three new voters.
//!
//! The scenario guards against openraft's issue 1802, a commit without a quorum during a change of
//! members. The two servers are a majority of the new voters, but not of the old voters. So they
//! must commit nothing, unless the change was complete before the cut. In no case may both sides of
//! the partition commit.

use std::time::Duration;

use ringfence_client::Client;
use tracing::info;

use super::steps::{ABOVE, agreed, members_proposed, remove, retried, said, same_state};
use crate::world::{Machine, World, client, member, until};

/// Machine of the client that is cut off together with the leader.
const INSIDE: u32 = 1;
/// The machine of the client that stays with the two other servers.
const OUTSIDE: u32 = 2;
/// The time for which clients try to write during the partition.
const APART: Duration = Duration::from_secs(4);
/// The delays between the request for the removal and the partition.
const CUTS_MS: [u64; 8] = [0, 1, 2, 4, 8, 16, 32, 64];

/// Runs the scenario once for each delay, and replaces the removed voter each time.
pub(super) async fn script(world: World) -> Result<(), String> {
    for (round, cut_ms) in CUTS_MS.into_iter().enumerate() {
        once(&world, round, cut_ms).await.map_err(|why| format!("cut after {cut_ms} ms: {why}"))?;
    }
    Ok(())
}

async fn once(world: &World, round: usize, cut_ms: u64) -> Result<(), String> {
    let all = world.servers();
    let leader = world.on_client(ABOVE, agreed(all.clone(), 0)).await?;
    let others: Vec<u64> = all.iter().copied().filter(|id| *id != leader).collect();
    let [friend, left, leaver] = others[..] else { return Err(format!("there are {all:?}, and four are needed")) };

    let inside = [Machine::Server(leader), Machine::Server(friend), Machine::Client(INSIDE)];
    let outside = [Machine::Server(left), Machine::Server(leaver), Machine::Client(OUTSIDE)];
    let happens = world.on_happening();
    let removing = world.spawn_on_client(INSIDE, async move {
        let removed = client(&[leader], Duration::from_secs(3))?.cluster().remove(leaver, false).await;
        Ok::<_, String>(removed.is_ok())
    });
    members_proposed(happens).await;
    tokio::time::sleep(Duration::from_millis(cut_ms)).await;
    let whole_before = removing.is_finished();
    world.links(&inside, &outside, false);
    info!(leader, friend, leaver, whole_before, "cut");

    let here = world.spawn_on_client(INSIDE, writes(vec![leader, friend], format!("inside {round}")));
    let there = world.spawn_on_client(OUTSIDE, writes(vec![left, leaver], format!("outside {round}")));
    let here = here.await.map_err(|error| error.to_string())??;
    let there = there.await.map_err(|error| error.to_string())??;
    let removed = removing.await.map_err(|error| error.to_string())??;
    info!(here = here.len(), there = there.len(), removed, "apart");
    if !here.is_empty() && !there.is_empty() {
        return Err(format!("both sides acknowledged writes: {here:?} and {there:?}"));
    }
    if !there.is_empty() {
        return Err(format!("a side without a majority acknowledged {there:?}"));
    }
    if !here.is_empty() && cut_ms == 0 {
        return Err(format!("two of four old voters acknowledged {here:?}"));
    }

    world.links(&inside, &outside, true);
    info!("healed");
    world.on_client(ABOVE, settle(world.clone(), all, leaver)).await?;
    world.on_client(ABOVE, found(world.servers(), here)).await
}

/// Writes for a while, and returns the acknowledged keys.
async fn writes(servers: Vec<u64>, name: String) -> Result<Vec<String>, String> {
    let client = client(&servers, Duration::from_millis(900))?;
    let mut acknowledged = Vec::new();
    let end = tokio::time::Instant::now() + APART;
    let mut number = 0;
    while tokio::time::Instant::now() < end {
        number += 1;
        let key = format!("{name} {number}");
        if client.kv().put(&key, "x").await.is_ok() {
            acknowledged.push(key);
        }
    }
    Ok(acknowledged)
}

/// Finishes the change, and adds a new fourth voter.
async fn settle(world: World, all: Vec<u64>, leaver: u64) -> Result<(), String> {
    let client = client(&all, super::DEADLINE)?;
    remove(&client, leaver).await?;
    world.retire(leaver);
    let newcomer = world.new_server();
    let add = move |client: Client| async move {
        let member = member(newcomer);
        client.cluster().add_learner(newcomer, &member.client_address, &member.peer_address).await.map(drop)
    };
    retried("adding", &client, add, |members| members.contains(&newcomer)).await?;
    let promote = || async { client.cluster().promote(newcomer, false).await.map(drop).map_err(said) };
    until("the promotion", promote).await?;
    same_state(world.servers()).await
}

/// Checks that the acknowledged keys exist.
async fn found(servers: Vec<u64>, keys: Vec<String>) -> Result<(), String> {
    let client = client(&servers, super::DEADLINE)?;
    for key in keys {
        if client.kv().get(&key).await.map_err(said)?.is_none() {
            return Err(format!("an acknowledged write is gone: {key}"));
        }
    }
    Ok(())
}
