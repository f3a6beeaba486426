//! Each follower misses its leader once, and stands in vain. When the leader then falls silent in
//! the same term, the election must be as quick as after a first silence.

use std::time::Duration;

use ringfence_consensus::Consensus as _;
use tokio::time::sleep;

use super::steps::{ABOVE, agreed};
use crate::world::{Machine, Plan, World};

/// Long timeouts set a prompt election clearly apart from one by openraft's own timer.
const SHORTEST: Duration = Duration::from_millis(800);
const LONGEST: Duration = Duration::from_millis(1_600);
/// A last heartbeat, a pre-vote and a vote take at most this long in the simulated network.
const ELECTION: Duration = Duration::from_millis(150);
/// openraft's timer is random, so it is often prompt by chance.
const ROUNDS: usize = 4;

pub(super) fn plan() -> Plan {
    let election_timeout_ms_min = SHORTEST.as_millis() as u64;
    let election_timeout_ms_max = LONGEST.as_millis() as u64;
    Plan { clients: 3, election_timeout_ms_min, election_timeout_ms_max, ..Plan::default() }
}

pub(super) async fn script(world: World) -> Result<(), String> {
    for _ in 0..ROUNDS {
        let leader = world.on_client(ABOVE, agreed(world.servers(), 0)).await?;
        // A member that has just returned probes its leader's port, and the simulated network
        // refuses a connection that a cut interrupts.
        sleep(SHORTEST).await;
        let term = |id| world.node(id).map(|node| node.leadership().term);
        let first_term = term(leader);
        for follower in world.servers().into_iter().filter(|id| *id != leader) {
            cut_off(&world, follower);
            sleep(LONGEST).await;
            world.heal_network();
            sleep(LONGEST).await;
        }
        if world.servers().into_iter().any(|id| term(id) != first_term) {
            return Err("a follower's silence has ended the term".to_owned());
        }
        cut_off(&world, leader);
        sleep(SHORTEST + ELECTION).await;
        if world.leader() == Some(leader) {
            return Err(format!("the leader has been silent for {:?}, and has no successor", SHORTEST + ELECTION));
        }
        world.heal_network();
        world.on_client(ABOVE, agreed(world.servers(), leader)).await?;
    }
    Ok(())
}

fn cut_off(world: &World, id: u64) {
    let others = Vec::from_iter(world.servers().into_iter().filter(|other| *other != id).map(Machine::Server));
    world.links(&[Machine::Server(id)], &others, false);
}
