//! Members die one after another, each in each way. Clients that know all members must notice
//! none of it: no call fails, a write takes effect once, a waiter keeps its place, and grants and
//! events come within a second.

use std::time::Duration;

use futures::future::{try_join_all, try_join5};
use ringfence_client::{Client, SessionOptions, WatchItem, WatchOptions, Watcher};
use tokio::time::{Instant, sleep};

use super::steps::{ABOVE, DEADLINE, agreed, said, transfer, until_true};
use crate::{
    availability::serves,
    schedule::Kept,
    world::{Machine, World, client, endpoint, until},
};

const CLIENTS: u32 = 1;
/// The promise of docs/guarantees.md.
const LATE_MAX: Duration = Duration::from_secs(1);
/// An election with a split vote takes longer than that by itself. The client then trails it by
/// at most this.
const BEHIND_MAX: Duration = Duration::from_millis(600);
/// The client has begun to listen for heartbeats after this time.
const SETTLE_TIME: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug)]
enum Death {
    Killed,
    Frozen,
    CutOffFromMembers,
    CutOffFromAll,
}

pub(super) async fn script(world: World) -> Result<(), String> {
    let all = world.servers();
    for death in [Death::Killed, Death::Frozen, Death::CutOffFromMembers, Death::CutOffFromAll] {
        for is_leader in [true, false] {
            until_true("all members", || all.iter().all(|id| world.is_ready(*id))).await?;
            let leader = world.on_client(ABOVE, agreed(all.clone(), 0)).await?;
            let name = format!("{death:?}-{}", if is_leader { "leader" } else { "follower" });
            let round = round(world.clone(), leader, (death, is_leader), name.clone());
            world.on_client(CLIENTS, round).await.map_err(|error| format!("{name}: {error}"))?;
            world.heal_network();
            world.resume(leader);
            world.boot(leader);
        }
    }
    Ok(())
}

/// All calls begin at `victim`, which leads. It may hand its lead over before it dies.
async fn round(world: World, victim: u64, (death, is_leader): (Death, bool), name: String) -> Result<(), String> {
    let survivor = *world.servers().iter().find(|id| **id != victim).ok_or("there is no other member")?;
    // Each call has a client of its own, so that it can't learn of the death from another.
    let [holder, first, second, writer, reader, watcher] = connected(victim).await?;
    let options = SessionOptions::new().ttl(Duration::from_secs(30));
    let held = holder.lock(&name).acquire().await.map_err(said)?;
    let mut waits = Vec::new();
    for waiter in [first, second] {
        let session = waiter.open_session(options.clone()).await.map_err(said)?;
        let lock = waiter.lock(&name).session(&session);
        waits.push(tokio::spawn(lock.acquire()));
        sleep(SETTLE_TIME).await;
    }
    let queued: Vec<u64> =
        holder.locks().describe(&name, 0).await.map_err(said)?.waiters.iter().map(|one| one.token).collect();
    let mut events = watcher.watch(WatchOptions::key(&name)).await.map_err(said)?;
    writer.kv().put(&name, "before").await.map_err(said)?;
    next_version(&mut events).await?;
    if !is_leader {
        transfer(vec![victim], Some(survivor)).await?;
    }
    sleep(SETTLE_TIME + Duration::from_millis(madsim::rand::random::<u64>() % 250)).await;

    strike(&world, victim, death);
    let plain = timed(until("a leader", || serves(survivor, DEADLINE)));
    let write = timed(async { writer.kv().put(&name, "after").await.map_err(said) });
    let read = timed(async { reader.kv().get(&name).await.map_err(said) });
    let event = timed(next_version(&mut events));
    let grant = timed(async {
        held.release().await.map_err(said)?;
        waits.remove(0).await.map_err(|error| error.to_string())?.map_err(said)
    });
    let (plain, write, read, event, grant) = try_join5(plain, write, read, event, grant).await?;
    for (what, time) in [("a write", write.0), ("a read", read.0), ("an event", event.0), ("a grant", grant.0)] {
        if time > LATE_MAX.max(plain.0 + BEHIND_MAX) {
            return Err(format!("{what} took {time:?}, and a plain caller's write and read {:?}", plain.0));
        }
    }

    let stored = reader.kv().get(&name).await.map_err(said)?.map(|entry| entry.version);
    if (event.1, stored) != (2, Some(2)) {
        return Err(format!("the second write gave the event version {}, and the key version {stored:?}", event.1));
    }
    let mut granted = vec![grant.1.token()];
    grant.1.release().await.map_err(said)?;
    granted.push(waits.remove(0).await.map_err(|error| error.to_string())?.map_err(said)?.token());
    if granted == queued { Ok(()) } else { Err(format!("the claims {queued:?} waited, and {granted:?} were granted")) }
}

fn strike(world: &World, victim: u64, death: Death) {
    let mut others: Vec<_> = world.servers().into_iter().filter(|id| *id != victim).map(Machine::Server).collect();
    match death {
        Death::Killed => drop(world.kill(victim, Kept::Nothing)),
        Death::Frozen => drop(world.pause(victim)),
        Death::CutOffFromMembers => world.links(&[Machine::Server(victim)], &others, false),
        Death::CutOffFromAll => {
            others.push(Machine::Client(CLIENTS));
            world.links(&[Machine::Server(victim)], &others, false);
        }
    }
}

/// Returns clients that read at this member, and know all others.
async fn connected<const N: usize>(member: u64) -> Result<[Client; N], String> {
    let connect = async |_| {
        let client = client(&[member], DEADLINE)?;
        client.cluster().members().await.map_err(said)?;
        Ok::<_, String>(client)
    };
    try_join_all((0..N).map(connect)).await?.try_into().map_err(|_| "a client is missing".to_owned())
}

async fn next_version(watcher: &mut Watcher) -> Result<u64, String> {
    loop {
        if let WatchItem::Events(events) = watcher.next().await.ok_or("the watch has ended")?.map_err(said)? {
            return events.last().map(|event| event.kv.version).ok_or_else(|| "a revision has no event".to_owned());
        }
    }
}

async fn timed<T>(call: impl Future<Output = Result<T, String>>) -> Result<(Duration, T), String> {
    let began = Instant::now();
    call.await.map(|answer| (began.elapsed(), answer))
}

/// Every sync takes a second, so a write waits several. New clients each open a session and write.
pub(super) async fn slow_disks(world: World) -> Result<(), String> {
    let servers = world.servers();
    world.on_client(ABOVE, agreed(servers.clone(), 0)).await?;
    servers.iter().for_each(|id| _ = world.sync_time(*id, Duration::from_secs(1)));
    let endpoints: Vec<_> = servers.iter().copied().map(endpoint).collect();
    let writer = async |endpoints: Vec<String>, number: u64| {
        sleep(Duration::from_millis(300 * number)).await;
        for _ in 0..4 {
            let client = Client::builder(endpoints.clone()).build().map_err(said)?;
            client.kv().put("key", "value").await.map_err(said)?;
        }
        Ok::<_, String>(())
    };
    let written = world
        .on_client(ABOVE, async move { try_join_all((0..4).map(|number| writer(endpoints.clone(), number))).await })
        .await;
    servers.iter().for_each(|id| _ = world.sync_time(*id, Duration::ZERO));
    written.map(drop)
}
