//! An operator restores a backup on every member, four times over. The members start together; in
//! turn, with a power cut; with one of them cut off; and with one different backup.
//!
//! Among members that reach each other, a lock has one owner. The seed draws the order and the
//! times of the starts, and each member's revision jump.

use std::time::Duration;

use futures::future::join_all;
use madsim::rand::random;
use ringfence_consensus::AlarmKind;
use tokio::time::sleep;

use super::steps::{ABOVE, DEADLINE, agreed, alarm, backup, said, same_state, until_true};
use crate::world::{Kept, Machine, Setup, World, client, until};

pub(super) async fn script(world: World) -> Result<(), String> {
    let all = world.servers();
    world.on_client(ABOVE, agreed(all.clone(), 0)).await?;
    let older = world.on_client(ABOVE, backup(all.clone())).await?;
    world.on_client(ABOVE, async { client(&[1], DEADLINE)?.kv().put("key", "x").await.map_err(said) }).await?;
    let file = world.on_client(ABOVE, backup(all)).await?;
    together(&world, restore_all(&world, &file)?).await?;
    in_turn(&world, restore_all(&world, &file)?).await?;
    meeting_later(&world, restore_all(&world, &file)?).await?;
    with_different_backup(&world, restore_all(&world, &file)?, &older).await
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
    until_true("the lone member to serve", || world.takes_part(order[0])).await?;
    for id in &order[1..] {
        world.boot(*id);
        up_to_ms(700).await;
        world.kill(*id, Kept::Writes(random::<u32>() % 3));
        world.boot(*id);
    }
    one_cluster(world).await
}

async fn meeting_later(world: &World, order: [u64; 3]) -> Result<(), String> {
    let [apart, others @ ..] = order;
    world.links(&[Machine::Server(apart)], &others.map(Machine::Server), false);
    for id in order {
        world.boot(id);
        until_true("the member to serve", || world.takes_part(id)).await?;
    }
    voters(world, others[0], 2).await?;
    world.heal_network();
    alarm(world, apart, AlarmKind::Quarantined).await?;
    one_owner(world, "after the meeting").await?;
    rejoin(world, apart).await
}

async fn with_different_backup(world: &World, order: [u64; 3], older: &[u8]) -> Result<(), String> {
    let [first, second, odd] = order;
    world.restore(odd, older, 1_000, &order)?;
    world.boot(first);
    world.boot(second);
    voters(world, first, 2).await?;
    world.boot(odd);
    sleep(Duration::from_secs(3)).await;
    // The member must remember the refusal, even if it restarts and reaches nobody.
    world.kill(odd, Kept::Nothing);
    world.links(&[Machine::Server(odd)], &[first, second].map(Machine::Server), false);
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
        world.restore(id, file, 1_000 + random::<u64>() % 1_000_000, &order)?;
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
