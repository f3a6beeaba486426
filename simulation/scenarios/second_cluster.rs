//! While a client holds a lock, a second cluster with the same name starts at the addresses of one
//! member.
//!
//! Each cluster raises an alarm about the other, and neither changes its leader. The holder's
//! endpoints include the second cluster's address. Even so, the holder keeps its lock and writes
//! only to the original cluster.

use std::time::Duration;

use ringfence_consensus::AlarmKind;
use tokio::time::sleep;

use super::steps::{ABOVE, DEADLINE, agreed, alarm, said, same_state, transfer, until_true};
use crate::world::{Setup, World, client};

const HOLDER: u32 = 1;
const TTL: Duration = Duration::from_secs(5);

pub(super) async fn script(world: World) -> Result<(), String> {
    let all = world.servers();
    world.on_client(ABOVE, agreed(all.clone(), 0)).await?;
    // The seed picks the server to replace, so that some seeds pick the leader.
    let twin = all[world.plan().seed as usize % all.len()];
    let others: Vec<u64> = all.iter().copied().filter(|id| *id != twin).collect();
    let endpoints = [&[twin], &others[..]].concat();
    let hold = async move {
        let client = client(&endpoints, DEADLINE)?;
        let guard = client.lock("lock").ttl(TTL).acquire().await.map_err(said)?;
        Ok((client, guard))
    };
    let (holder, guard) = world.on_client(HOLDER, hold).await?;
    until_true("the instance id on all servers", || world.all_know_instance()).await?;

    world.recorder().fault(
        "twin",
        format!("A second cluster of the same name takes the address of server {twin}"),
        true,
    );
    world.found_twin(twin, || false).await;
    let leader = world.on_client(ABOVE, agreed(others.clone(), twin)).await?;
    let terms = || world.recorder().read(|history| history.leaders.len());
    let terms_before = terms();
    world.reconfigure(twin, Setup::Twin { serves_clients: true });
    world.boot(twin);
    alarm(&world, leader, AlarmKind::OtherInstance).await?;
    alarm(&world, twin, AlarmKind::OtherInstance).await?;
    sleep(2 * TTL).await;
    if terms() != terms_before {
        return Err("the second cluster has caused an election in the first".to_owned());
    }

    // Transfer leadership, so that the holder's client has to search for the leader and reaches the
    // second cluster.
    let heir = others.iter().copied().find(|id| *id != leader);
    world.on_client(ABOVE, transfer(others.clone(), heir)).await?;
    let work = async move {
        sleep(2 * TTL).await;
        holder.kv().put("key", "x").await.map_err(said)?;
        if !guard.is_valid() {
            return Err("the second cluster has cost the holder its lock".to_owned());
        }
        guard.release().await.map_err(said)
    };
    world.on_client(HOLDER, work).await?;
    let read = async move { client(&others, DEADLINE)?.kv().get("key").await.map_err(said) };
    if world.on_client(ABOVE, read).await?.is_none() {
        return Err("the holder's write went to the second cluster".to_owned());
    }

    world.reset(twin, Setup::Member);
    world.boot(twin);
    until_true("the readmission", || world.takes_part(twin)).await?;
    world.on_client(ABOVE, same_state(all)).await
}
