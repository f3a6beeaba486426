//! A follower asks a leader for a read index, after another leader has acknowledged a write.
//!
//! Timers normally keep a follower from asking, and so hide mistakes from random schedules. No read
//! may rely on timers, so this scenario calls the follower's node directly.

use std::time::Duration;

use ringfence_consensus::{Consensus as _, ForwardError, Membership as _};

use super::steps::{ABOVE, DEADLINE, agreed};
use crate::{
    availability::serves,
    world::{Machine, World, until},
};

pub(super) async fn script(world: World) -> Result<(), String> {
    let all = world.servers();
    for id in all.clone() {
        world.on_client(ABOVE, until("a write and a read", move || serves(id, DEADLINE))).await?;
    }
    let former = world.on_client(ABOVE, agreed(all.clone(), 0)).await?;
    let mut order = all.clone();
    order.sort_by_key(|id| *id != former);
    let machines: Vec<_> = order.iter().copied().map(Machine::Server).collect();
    let (minority, majority) = order.split_at(all.len() / 2);
    world.links(&machines[..minority.len()], &machines[minority.len()..], false);
    let leader = world.on_client(ABOVE, agreed(majority.to_vec(), former)).await?;
    world.on_client(ABOVE, serves(leader, DEADLINE)).await?;
    let written = world.node(leader).ok_or("the leader is down")?.status().applied;

    // Of five, this is the follower in the minority.
    let follower = *order[1..].iter().find(|id| **id != leader).ok_or("there is no follower")?;
    let node = world.node(follower).ok_or("the follower is down")?;
    // The call leaves from a client's machine, so the former leader hears of no newer term. In one
    // seed of 27, no client has links.
    let Some(caller) = world.clients().into_iter().find(|id| world.has_links(Machine::Client(*id))) else {
        world.heal_network();
        return Ok(());
    };
    // The follower's own link must time out before a call dials anew.
    let ask = move || {
        let node = node.clone();
        async move {
            match node.forward_read_index(former, Duration::from_secs(1)).await {
                Ok(index) => Ok(Some(index)),
                Err(ForwardError::NotLeader { .. }) => Ok(None),
                Err(error) if error.reason().contains("no quorum") => Ok(None),
                Err(silence) => Err(silence.to_string()),
            }
        }
    };
    let answer = world.on_client(caller, until("the former leader's answer", ask)).await?;
    world.heal_network();
    match answer {
        Some(index) => {
            Err(format!("the former leader gives the read index {index}, and entry {written} is acknowledged"))
        }
        None => Ok(()),
    }
}
