//! Random workers lock, campaign and watch, while the cluster's leader is cut off together with
//! the client that leads their election. The partition lasts until each kind of work has happened
//! under it, so every seed covers all three.

use std::time::Duration;

use tokio::time::sleep;

use super::steps::{ABOVE, agreed, same_state};
use crate::{
    history::History,
    report::Partitioned,
    workload::{self, Sharing, Stop, Weights},
    world::{Machine, World, until},
};

/// The workers go on for this long after the repair, to meet the former leader.
const AFTERWARDS: Duration = Duration::from_secs(1);

pub(super) async fn script(world: World) -> Result<(), String> {
    let recorder = world.recorder();
    world.on_client(ABOVE, agreed(world.servers(), 0)).await?;
    let mut workers = workload::start(&world, &weights(), world.plan().seed, Stop::new());
    let client = until("a client that leads", || async { recorder.read(elected) }).await?;
    let leader = world.on_client(ABOVE, agreed(world.servers(), 0)).await?;

    let side = [Machine::Server(leader), Machine::Client(client)];
    let all = world.servers().into_iter().map(Machine::Server).chain(world.clients().into_iter().map(Machine::Client));
    world.links(&side, &Vec::from_iter(all.filter(|machine| !side.contains(machine))), false);
    recorder.fault("alone", format!("A partition cuts off server {leader} (the leader) and client {client}"), true);
    until("work under the partition", || async { recorder.read(is_covered) }).await?;

    world.heal_network();
    sleep(AFTERWARDS).await;
    workers.finish().await;
    workload::final_read(&mut workers).await?;
    world.on_client(ABOVE, same_state(world.servers())).await
}

/// Gives each of the three clients every kind of worker.
fn weights() -> Weights {
    Weights {
        is_small: true,
        calls_per_second: 40.0,
        lockers: 3,
        locks: vec![Sharing::Exclusive],
        hold_ms_max: 200.0,
        candidates: 3,
        elections: 1,
        observers: 3,
        writers: 3,
        keys: 2,
        watchers: 9,
        ttl_ms_max: 1_500.0,
        ..Weights::default()
    }
}

fn elected(history: &History) -> Result<u32, String> {
    let belief = history.beliefs.iter().rfind(|belief| belief.lock.starts_with("e/"));
    belief.map(|belief| belief.client).ok_or_else(|| "no candidate has won".to_owned())
}

fn is_covered(history: &History) -> Result<(), String> {
    match Partitioned::of(history) {
        Partitioned { locks_handed_over: 5.., elections_handed_over: 1.., watch_events: 10.. } => Ok(()),
        work => Err(format!("only {work:?}")),
    }
}
