//! An operator restores a backup on every member. The members start together; in turn, with a power
//! cut; with one different backup; or behind a partition.
//!
//! A lock has one owner. The seed draws the order and the times of the starts, and each member's
//! revision jump.

use std::time::Duration;

use futures::future::join_all;
use madsim::rand::random;
use tokio::time::sleep;

use super::steps::{ABOVE, DEADLINE, agreed, backup, said, same_state};
use crate::world::{Kept, Machine, Setup, World, client, until};

/// Far longer than a restored member listens for silent ones.
const LONG_WAIT: Duration = Duration::from_secs(15);

pub(super) async fn script(world: World) -> Result<(), String> {
    let all = world.servers();
    world.on_client(ABOVE, agreed(all.clone(), 0)).await?;
    let older = world.on_client(ABOVE, backup(all.clone())).await?;
    world.on_client(ABOVE, async { client(&[1], DEADLINE)?.kv().put("key", "x").await.map_err(said) }).await?;
    let file = world.on_client(ABOVE, backup(all)).await?;
    together(&world, restore_all(&world, &file)?).await?;
    in_turn(&world, restore_all(&world, &file)?).await?;
    with_different_backup(&world, restore_all(&world, &file)?, &older).await
}

pub(super) async fn behind_partition(world: World) -> Result<(), String> {
    let all = world.servers();
    world.on_client(ABOVE, agreed(all.clone(), 0)).await?;
    let file = world.on_client(ABOVE, backup(all)).await?;
    all_apart(&world, restore_all(&world, &file)?).await?;
    one_apart(&world, restore_all(&world, &file)?).await?;
    sharing_a_witness(&world, restore_all(&world, &file)?).await
}

async fn together(world: &World, order: [u64; 3]) -> Result<(), String> {
    for id in order {
        world.boot(id);
        up_to_ms(300).await;
    }
    one_cluster(world).await
}

async fn in_turn(world: &World, order: [u64; 3]) -> Result<(), String> {
    world.boot(order[0]);
    expect_waiting(world, &order[..1]).await?;
    for id in &order[1..] {
        world.boot(*id);
        up_to_ms(700).await;
        world.kill(*id, Kept::Writes(random::<u32>() % 3));
        world.boot(*id);
    }
    one_cluster(world).await
}

async fn all_apart(world: &World, order: [u64; 3]) -> Result<(), String> {
    for place in 0..order.len() {
        cut(world, order[place], &order[place + 1..]);
        world.boot(order[place]);
    }
    expect_waiting(world, &order).await?;
    world.heal_network();
    one_cluster(world).await
}

async fn one_apart(world: &World, order: [u64; 3]) -> Result<(), String> {
    let [apart, others @ ..] = order;
    cut(world, apart, &others);
    order.into_iter().for_each(|id| _ = world.boot(id));
    voters(world, others[0], 2).await?;
    expect_waiting(world, &[apart]).await?;
    world.heal_network();
    one_cluster(world).await
}

/// Two restored members reach only an empty one, so each is part of a majority.
async fn sharing_a_witness(world: &World, order: [u64; 3]) -> Result<(), String> {
    let [one, other, witness] = order;
    world.reset(witness, Setup::Restored { joins: false });
    cut(world, one, &[other]);
    order.into_iter().for_each(|id| _ = world.boot(id));
    sleep(LONG_WAIT).await;
    if world.takes_part(one) && world.takes_part(other) {
        return Err(format!("servers {one} and {other} have each founded a cluster"));
    }
    world.heal_network();
    one_cluster(world).await
}

fn cut(world: &World, one: u64, others: &[u64]) {
    others.iter().for_each(|other| world.links(&[Machine::Server(one)], &[Machine::Server(*other)], false));
}

async fn expect_waiting(world: &World, servers: &[u64]) -> Result<(), String> {
    sleep(LONG_WAIT).await;
    match servers.iter().find(|id| world.takes_part(**id)) {
        Some(id) => Err(format!("server {id} has founded a cluster without a majority")),
        None => Ok(()),
    }
}

async fn with_different_backup(world: &World, order: [u64; 3], older: &[u8]) -> Result<(), String> {
    let [first, second, odd] = order;
    world.restore(odd, older, 1_000, Duration::ZERO, &order)?;
    world.boot(first);
    world.boot(second);
    voters(world, first, 2).await?;
    world.boot(odd);
    sleep(Duration::from_secs(3)).await;
    // The member must remember the refusal, even if it restarts and reaches nobody.
    world.kill(odd, Kept::Nothing);
    cut(world, odd, &[first, second]);
    world.boot(odd);
    sleep(Duration::from_secs(5)).await;
    if world.takes_part(odd) {
        return Err("a member serves a different backup".to_owned());
    }
    world.heal_network();
    rejoin(world, odd).await
}

/// Restores the backup on every server, and returns the servers in a random order.
fn restore_all(world: &World, file: &[u8]) -> Result<[u64; 3], String> {
    let mut order = [1, 2, 3];
    order.sort_by_cached_key(|_| random::<u64>());
    for id in order {
        world.restore(id, file, 1_000 + random::<u64>() % 1_000_000, Duration::ZERO, &order)?;
    }
    Ok(order)
}

async fn up_to_ms(most: u64) {
    sleep(Duration::from_millis(random::<u64>() % most)).await;
}

/// Starts a server with an empty disk, after which the cluster must be whole.
async fn rejoin(world: &World, id: u64) -> Result<(), String> {
    world.reset(id, Setup::Restored { joins: true });
    world.boot(id);
    one_cluster(world).await
}

async fn one_cluster(world: &World) -> Result<(), String> {
    one_owner(world, "lock").await?;
    for id in world.servers() {
        voters(world, id, 3).await?;
    }
    world.on_client(ABOVE, same_state(world.servers())).await
}

/// Asks for one lock at every server.
async fn one_owner(world: &World, name: &'static str) -> Result<(), String> {
    let take = move |id| async move { client(&[id], DEADLINE)?.lock(name).try_acquire().await.map_err(said) };
    let servers = world.servers();
    let count = async move {
        let taken = join_all(servers.into_iter().map(take)).await;
        match taken.iter().flatten().count() {
            1 => Ok(()),
            owners => Err(format!("the lock {name:?} has {owners} owners")),
        }
    };
    world.on_client(ABOVE, count).await
}

/// Waits until a server's cluster has this many voters.
async fn voters(world: &World, id: u64, expected: usize) -> Result<(), String> {
    let ask = move || async move {
        let members = client(&[id], DEADLINE)?.cluster().members().await.map_err(said)?.members;
        let voters = members.iter().filter(|member| member.voter).count();
        if voters == expected { Ok(()) } else { Err(format!("server {id} has {voters} voters")) }
    };
    world.on_client(ABOVE, until("the voters", ask)).await
}
