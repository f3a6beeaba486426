//! A connected majority serves although the other members' faults are never repaired, and a member
//! that can't serve isn't ready.

use std::time::Duration;

use futures::future::select_ok;
use rand::{RngExt, SeedableRng, rngs::SmallRng, seq::SliceRandom};
use ringfence_consensus::AlarmKind;
use tokio::time::{sleep, timeout};

use super::steps::{ABOVE, agreed, alarm, same_state};
use crate::world::{Machine, World, until};

/// The bounds of docs/guarantees.md, after cut links and after lost entries.
const AFTER_CUTS: Duration = Duration::from_secs(5);
const AFTER_LOST_ENTRIES: Duration = Duration::from_secs(8);
/// The time in which a member notices that it can't serve.
const NOTICED_WITHIN: Duration = Duration::from_secs(7);
const ROUNDS: u32 = 4;

/// Cuts links that touch the leader or one follower of five. The other three stay connected.
pub(super) async fn cuts(world: World) -> Result<(), String> {
    let mut chance = SmallRng::seed_from_u64(world.plan().seed);
    for round in 0..ROUNDS {
        let leader = settle(&world).await?;
        let mut order = world.servers();
        order.shuffle(&mut chance);
        order.sort_by_key(|id| *id != leader);
        for (place, one) in order.iter().enumerate().take(2) {
            for other in &order[place + 1..] {
                for (from, to) in [(*one, *other), (*other, *one)] {
                    // At first, the leader keeps exactly one member of the majority.
                    let is_up = if round == 0 { (*one, *other) == (leader, order[2]) } else { chance.random() };
                    world.link(Machine::Server(from), Machine::Server(to), is_up);
                }
            }
        }
        expect_service(&world, AFTER_CUTS).await.map_err(|why| format!("round {round}: {why}"))?;
    }
    settle(&world).await.map(drop)
}

/// Drops the entries from and to the leader, and later all entries.
pub(super) async fn large_messages(world: World) -> Result<(), String> {
    let (leader, all) = (settle(&world).await?, world.servers());
    for other in &all {
        world.drop_large(leader, *other);
        world.drop_large(*other, leader);
    }
    expect_service(&world, AFTER_LOST_ENTRIES).await?;
    alarm(&world, leader, AlarmKind::NothingCommits).await?;

    all.iter().for_each(|from| all.iter().for_each(|to| world.drop_large(*from, *to)));
    for id in &all {
        if world.on_client(ABOVE, serves(*id)).await.is_ok() {
            return Err(format!("server {id} commits without a majority"));
        }
    }
    sleep(NOTICED_WITHIN * 2).await;
    for _ in 0..100 {
        if let Some(id) = all.iter().find(|id| world.is_ready(**id)) {
            return Err(format!("server {id} is ready while nothing commits"));
        }
        sleep(Duration::from_millis(100)).await;
    }
    settle(&world).await.map(drop)
}

/// Drops the entries from the leader and from one follower of five, whose log stays as long as
/// those of the other three.
pub(super) async fn large_messages_of_two(world: World) -> Result<(), String> {
    for round in 0..ROUNDS {
        let (leader, all) = (settle(&world).await?, world.servers());
        for from in [leader, leader % 5 + 1] {
            all.iter().for_each(|to| world.drop_large(from, *to));
        }
        expect_service(&world, AFTER_LOST_ENTRIES).await.map_err(|why| format!("round {round}: {why}"))?;
    }
    settle(&world).await.map(drop)
}

/// Leaves three of five, one of which needs a slow snapshot.
pub(super) async fn slow_snapshot(world: World) -> Result<(), String> {
    crate::slow_snapshot::check(&world, world.servers()).await?;
    world.servers().into_iter().for_each(|id| _ = world.boot(id));
    settle(&world).await.map(drop)
}

/// Repairs the network, and returns the leader once all members serve.
async fn settle(world: &World) -> Result<u64, String> {
    world.heal_network();
    for id in world.servers() {
        world.on_client(ABOVE, until("a write", move || serves(id))).await?;
    }
    world.on_client(ABOVE, same_state(world.servers())).await?;
    world.on_client(ABOVE, agreed(world.servers(), 0)).await
}

/// Checks that some member serves within `bound`, and later that all ready members do.
async fn expect_service(world: &World, bound: Duration) -> Result<(), String> {
    let all = world.servers();
    let first = async move {
        let any = select_ok(all.into_iter().map(|id| Box::pin(until("a write", move || serves(id)))));
        timeout(bound, any).await.map_err(|_| format!("no member serves within {bound:?}"))?.map(drop)
    };
    world.on_client(ABOVE, first).await?;
    sleep(NOTICED_WITHIN).await;
    let ready: Vec<_> = world.servers().into_iter().filter(|id| world.is_ready(*id)).collect();
    if ready.len() * 2 <= world.servers().len() {
        return Err(format!("only servers {ready:?} are ready"));
    }
    for id in ready {
        world.on_client(ABOVE, serves(id)).await.map_err(|why| format!("server {id} is ready, but: {why}"))?;
    }
    Ok(())
}

async fn serves(id: u64) -> Result<(), String> {
    crate::availability::serves(id, Duration::from_secs(1)).await
}
