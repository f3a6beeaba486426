//! Members in three distant regions need no election while all is well. A client keeps a lock of
//! the default TTL while each region in turn is cut off.

use std::time::Duration;

use tokio::time::sleep;

use super::steps::{ABOVE, DEADLINE, agreed, said};
use crate::world::{Machine, World, client, status};

/// The round trips between the regions, in milliseconds.
const ROUND_TRIPS_MS: [[u64; 3]; 3] = [[0, 70, 220], [70, 0, 140], [220, 140, 0]];
/// Longer than the lock's TTL.
const PHASE: Duration = Duration::from_secs(12);
const HOLDER: u32 = 1;

fn region(server: u64) -> usize {
    server as usize % 3
}

pub(super) async fn script(world: World) -> Result<(), String> {
    let all = world.servers();
    for (from, to) in all.iter().flat_map(|from| all.iter().map(|to| (*from, *to))) {
        // Only requests are delayed, so they bear the whole round trip.
        let round_trip = Duration::from_millis(ROUND_TRIPS_MS[region(from)][region(to)]);
        world.slow_link(Machine::Server(from), Machine::Server(to), round_trip);
    }
    world.on_client(ABOVE, agreed(all.clone(), 0)).await?;
    let servers = all.clone();
    let lock = async move {
        let client = client(&servers, DEADLINE)?;
        Ok((client.lock("lock").wait(DEADLINE).acquire().await.map_err(said)?, client))
    };
    let mut holder = world.on_client(HOLDER, lock).await?;
    let term = world.on_client(ABOVE, status(1)).await?.term;
    sleep(PHASE).await;
    if world.on_client(ABOVE, status(1)).await?.term != term {
        return Err("a healthy cluster held an election".to_owned());
    }
    for lost in 0..3 {
        let side =
            |is_lost| all.iter().copied().filter(move |id| (region(*id) == lost) == is_lost).map(Machine::Server);
        let inside: Vec<_> = side(true).collect();
        let outside: Vec<_> = side(false).chain([Machine::Client(HOLDER)]).collect();
        world.links(&inside, &outside, false);
        sleep(PHASE).await;
        let check = async move {
            holder.1.kv().get("key").await.map_err(said)?;
            if holder.0.is_valid() { Ok(holder) } else { Err(format!("the lock was lost with region {lost}")) }
        };
        holder = world.on_client(HOLDER, check).await?;
        world.links(&inside, &outside, true);
        sleep(PHASE).await;
    }
    world.on_client(HOLDER, async move { holder.0.release().await.map_err(said) }).await
}
