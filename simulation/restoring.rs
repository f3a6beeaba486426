//! Ends a seed with a restore, during which members restart and links fail.
//!
//! Clients ask every member for one lock and for writes all the while. The lock must get at most
//! one owner, no write may pass the restore's wait, and the members must end as one cluster that
//! has every acknowledged write.

use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use futures::future::join_all;
use madsim::rand::random;
use ringfence_client::LockGuard;
use ringfence_probes::{hit, marks};
use tokio::time::{Instant, sleep, timeout};
use tracing::info;

use crate::{
    workload::Stop,
    world::{Kept, Machine, Setup, World, client, clients::backup_file, until},
};

const CLIENT: u32 = 1;
const DEADLINE: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(5);
const STEPS: usize = 6;
/// Longer than a founder listens for silent members, so that some steps see a founding.
const STEP_MS_MAX: u64 = 8000;
/// The lock outlasts the run, also if its owner's member is cut off.
const TTL: Duration = Duration::from_secs(3600);
/// The restore's wait in some seeds. The others have none, so that clients meet more foundings.
const WAIT: Duration = Duration::from_secs(20);

/// The results that clients got from the restored members.
#[derive(Default)]
struct Acknowledged {
    first_write: Option<Instant>,
    keys: Vec<String>,
    owners: Vec<LockGuard>,
}

/// Restores a backup of the world's cluster on its servers, and checks the result.
pub async fn check(world: &World) -> Result<(), String> {
    let servers = world.servers();
    let all = servers.clone();
    let save = async move {
        let client = client(&all, DEADLINE)?;
        until("a backup", || async { backup_file(&client).await.map_err(|error| error.to_string()) }).await
    };
    let backup = world.on_client(CLIENT, save).await?;
    let wait = if random::<u64>().is_multiple_of(3) { WAIT } else { Duration::ZERO };
    restore_some(world, &backup, wait)?;
    let restored = Instant::now();
    hit(marks::RESTORED_UNDER_FAULTS);

    let acknowledged = Arc::new(Mutex::new(Acknowledged::default()));
    let stop = Stop::new();
    let work = |id: &u64| world.on_client(CLIENT, use_member(*id, acknowledged.clone(), stop.clone()));
    let faults = async {
        disturb(world).await;
        let whole = world.on_client(CLIENT, until_all_vote(servers.clone())).await;
        stop.stop();
        whole
    };
    let (worked, whole) = tokio::join!(join_all(servers.iter().map(work)), faults);
    worked.into_iter().collect::<Result<(), _>>()?;
    // The guards must be dropped on the client's machine.
    let judge = async move {
        let Acknowledged { first_write, keys, owners } = std::mem::take(&mut *lock(&acknowledged));
        if owners.len() > 1 {
            return Err(format!("after a restore, a lock has {} owners", owners.len()));
        }
        // A leader's clock may run a little fast.
        if let Some(after) = first_write.map(|at| at - restored).filter(|after| *after < wait.mul_f64(0.98)) {
            return Err(format!("a restored cluster has accepted a write after {after:?}, and had to wait {wait:?}"));
        }
        whole?;
        find_all(&servers, keys).await
    };
    world.on_client(CLIENT, judge).await
}

fn lock(acknowledged: &Mutex<Acknowledged>) -> std::sync::MutexGuard<'_, Acknowledged> {
    acknowledged.lock().unwrap_or_else(PoisonError::into_inner)
}

fn one_of(servers: &[u64]) -> u64 {
    servers[random::<u64>() as usize % servers.len()]
}

/// Restores the backup on at least one server, and leaves the others' disks empty.
fn restore_some(world: &World, backup: &[u8], wait: Duration) -> Result<(), String> {
    let servers = world.servers();
    let certain = one_of(&servers);
    for &id in &servers {
        if id == certain || !random::<u64>().is_multiple_of(4) {
            info!(server = id, "restores a backup");
            world.restore(id, backup, 1_000 + random::<u64>() % 1_000_000, wait, &servers)?;
        } else {
            world.reset(id, Setup::Restored { joins: false });
        }
    }
    Ok(())
}

/// Starts the servers under faults, and mends everything at the end.
async fn disturb(world: &World) {
    let servers = world.servers();
    // One server starts late, so that it knows nothing of what the others have agreed.
    let late = one_of(&servers);
    servers.iter().filter(|id| **id != late).for_each(|id| _ = world.boot(*id));
    for _ in 0..STEPS {
        let pause = Duration::from_millis(random::<u64>() % STEP_MS_MAX);
        match timeout(pause, next_to_take_part(world)).await {
            // A founder or a new member loses its links before the others have learned of it.
            Ok(id) if !random::<u64>().is_multiple_of(4) => {
                isolate(world, id);
                servers.iter().filter(|other| **other != id).for_each(|other| restart(world, *other));
            }
            _ => strike(world),
        }
    }
    world.heal_network();
    servers.iter().for_each(|id| _ = world.boot(*id));
}

fn strike(world: &World) {
    let servers = world.servers();
    let id = one_of(&servers);
    match random::<u64>() % 6 {
        0 => restart(world, id),
        1 => _ = world.kill(id, Kept::Nothing),
        2 => _ = world.boot(id),
        3 => isolate(world, id),
        4 => _ = world.link(Machine::Server(id), Machine::Server(one_of(&servers)), false),
        _ => world.heal_network(),
    }
}

fn restart(world: &World, id: u64) {
    world.kill(id, Kept::Writes(random::<u32>() % 3));
    world.boot(id);
}

fn isolate(world: &World, id: u64) {
    info!(server = id, "is cut off");
    let others: Vec<Machine> = world.servers().into_iter().filter(|other| *other != id).map(Machine::Server).collect();
    world.links(&[Machine::Server(id)], &others, false);
}

/// Waits until one more server takes part, and returns it.
async fn next_to_take_part(world: &World) -> u64 {
    let apart: Vec<u64> = world.servers().into_iter().filter(|id| !world.takes_part(*id)).collect();
    loop {
        if let Some(id) = apart.iter().find(|id| world.takes_part(**id)) {
            return *id;
        }
        sleep(POLL).await;
    }
}

/// Keeps asking one member for the lock and for writes. Each round has a new client, because a
/// client stays with the first cluster that it meets.
async fn use_member(id: u64, acknowledged: Arc<Mutex<Acknowledged>>, stop: Stop) -> Result<(), String> {
    let mut round = 0;
    while !stop.stopped() {
        round += 1;
        let client = client(&[id], DEADLINE)?;
        let key = format!("restored/{id}/{round}");
        if client.kv().put(key.clone(), "x").await.is_ok() {
            lock(&acknowledged).first_write.get_or_insert_with(Instant::now);
            lock(&acknowledged).keys.push(key);
            let guard = client.lock("restored").ttl(TTL).try_acquire().await;
            lock(&acknowledged).owners.extend(guard);
        }
        sleep(DEADLINE).await;
    }
    Ok(())
}

async fn until_all_vote(servers: Vec<u64>) -> Result<(), String> {
    for &id in &servers {
        let count = || async {
            let members = client(&[id], DEADLINE)?.cluster().members().await.map_err(|error| error.to_string())?;
            match members.members.iter().filter(|member| member.voter).count() {
                voters if voters == servers.len() => Ok(()),
                voters => Err(format!("server {id} knows {voters} voters")),
            }
        };
        until("the restored members to form one cluster", count).await?;
    }
    Ok(())
}

/// Reads these keys, and writes one more.
async fn find_all(servers: &[u64], keys: Vec<String>) -> Result<(), String> {
    let kv = client(servers, DEADLINE)?.kv();
    for key in keys {
        let found = until("a read", || async { kv.get(key.clone()).await.map_err(|error| error.to_string()) }).await?;
        found.ok_or_else(|| format!("after a restore, the acknowledged key {key} is lost"))?;
    }
    until("a write", || async { kv.put("restored/last", "x").await.map(drop).map_err(|error| error.to_string()) }).await
}
