//! A client waits for a lock on a member that stops applying entries. Most of the client's other
//! endpoints are dead.
//!
//! The remaining members grant the lock. The client must find one of those members in time, no
//! matter how many of its endpoints never answer. This happens in practice, because clients keep
//! the addresses of servers that were replaced long ago.

use std::time::Duration;

use ringfence_probes::{hooks::Happening, tcp::TcpStream};
use tokio::time::{sleep, timeout};

use super::steps::{ABOVE, DEADLINE, agreed, hold, said, same_state, transfer};
use crate::world::{Machine, World, client, member, until};

const HOLDER: u32 = 1;
const WAITER: u32 = 2;
const DEAD: usize = 8;
/// The time within which the waiter must learn of its grant, the same as in the `told_in_time`
/// checker.
const GRANT_TIMEOUT: Duration = Duration::from_secs(10);
/// The sessions' TTL, long enough that none expires during the scenario.
const TTL: Duration = Duration::from_secs(120);

pub(super) async fn script(world: World) -> Result<(), String> {
    let all = world.servers();
    let leader = world.on_client(ABOVE, agreed(all.clone(), 0)).await?;
    let dead: Vec<u64> = (0..DEAD).map(|_| world.new_server()).collect();
    // Let the new servers open their ports. In the simulation, a connection to a dead machine hangs
    // only if the port was open.
    sleep(Duration::from_secs(1)).await;
    for id in &dead {
        world.retire(*id);
        world.links(&[Machine::Client(WAITER)], &[Machine::Server(*id)], false);
    }
    let connect = TcpStream::connect(member(dead[0]).client_address);
    if world.on_client(WAITER, async move { Ok(timeout(DEADLINE, connect).await.is_ok()) }).await? {
        return Err("a dead endpoint answers at once, so the scenario would show nothing".to_owned());
    }
    let held = world.on_client(HOLDER, hold(all.clone(), "lock", TTL)).await?;

    let endpoints = [dead, all.clone()].concat();
    let wait = async move { client(&endpoints, 6 * DEADLINE)?.lock("lock").ttl(TTL).acquire().await.map_err(said) };
    let mut happens = world.on_happening();
    let waiting = world.spawn_on_client(WAITER, wait);
    world.on_client(ABOVE, has_waiter(all.clone())).await?;
    sleep(Duration::from_secs(1)).await;

    // Find the member on which the client waits. Only followers report `WaitBegun`, so if there is
    // no such event, the client waits on the leader.
    let mut happened = std::iter::from_fn(|| happens.try_recv().ok());
    let member = happened.find(|(.., what)| *what == Happening::WaitBegun).map_or(leader, |(_, id, _)| id);
    if member == leader {
        world.on_client(ABOVE, transfer(all.clone(), all.iter().copied().find(|id| *id != leader))).await?;
    }
    // Slow down the member's applies, but leave it working otherwise. A member that is cut off
    // would end the wait itself, and a member that hangs would miss the client's pings.
    world.apply_time(member, 2 * GRANT_TIMEOUT);
    let (rest, token) = (Vec::from_iter(all.iter().copied().filter(|id| *id != member)), held.token());
    let release = async move { client(&rest, DEADLINE)?.locks().force_release("lock", token).await.map_err(said) };
    world.on_client(ABOVE, release).await?;
    let result = timeout(GRANT_TIMEOUT, waiting).await.map_err(|_| "the waiter isn't told of its grant in time")?;
    let guard = result.map_err(|error| error.to_string())??;

    world.apply_time(member, Duration::ZERO);
    world.on_client(WAITER, async move { guard.release().await.map_err(said) }).await?;
    world.on_client(ABOVE, same_state(all)).await
}

async fn has_waiter(servers: Vec<u64>) -> Result<(), String> {
    let locks = client(&servers, DEADLINE)?.locks();
    until("the second claim", || async {
        let queue = locks.describe("lock", 2).await.map_err(said)?;
        if queue.waiters.is_empty() { Err("nobody waits".to_owned()) } else { Ok(()) }
    })
    .await
}
