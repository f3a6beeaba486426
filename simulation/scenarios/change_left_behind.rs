//! A learner is promoted, and the leader loses power at various moments during the promotion.
//!
//! A membership change has two steps. Between the steps, every commit needs a majority of the old
//! voters and a majority of the new voters. The next leader must finish the change. Otherwise the
//! cluster would silently tolerate fewer failures than it would with only the old voters or only
//! the new voters.

use std::time::Duration;

use tracing::info;

use super::steps::{ABOVE, agreed, members_proposed, remove, said, same_state, until_true};
use crate::world::{Kept, World, client, member};

/// The delays between the request for the promotion and the power cut.
const CUTS_MS: [u64; 10] = [0, 1, 2, 3, 4, 5, 6, 8, 12, 30];

/// Runs the scenario once for each delay.
pub(super) async fn script(world: World) -> Result<(), String> {
    let mut half_done = 0;
    for cut_ms in CUTS_MS {
        let result = once(&world, cut_ms).await;
        half_done += u32::from(result.map_err(|why| format!("power cut after {cut_ms} ms: {why}"))?);
    }
    if half_done > 0 { Ok(()) } else { Err("no power cut interrupted a change of voters: choose other delays".into()) }
}

/// Runs the scenario for one delay. Returns true if the membership change was half done when the
/// leader died.
async fn once(world: &World, cut_ms: u64) -> Result<bool, String> {
    let all = world.servers();
    let leader = world.on_client(ABOVE, agreed(all.clone(), 0)).await?;
    let newcomer = world.new_server();
    let member = member(newcomer);
    let servers = all.clone();
    let add = async move {
        let cluster = client(&servers, super::DEADLINE)?.cluster();
        cluster.add_learner(newcomer, &member.client_address, &member.peer_address).await.map(drop).map_err(said)
    };
    world.on_client(ABOVE, add).await?;
    tokio::time::sleep(Duration::from_secs(2)).await;

    let happens = world.on_happening();
    let promoting = world.spawn_on_client(ABOVE, async move {
        let cluster = client(&[leader], Duration::from_secs(3))?.cluster();
        cluster.promote(newcomer, false).await.map(drop).map_err(said)
    });
    members_proposed(happens).await;
    tokio::time::sleep(Duration::from_millis(cut_ms)).await;
    world.kill(leader, Kept::Nothing);
    drop(promoting.await);
    let rest = world.servers().into_iter().filter(|id| *id != leader).collect();
    world.on_client(ABOVE, agreed(rest, leader)).await?;
    let half_done = world.is_between_voters();
    until_true("the change of voters to finish", || !world.is_between_voters()).await?;
    info!(half_done, "whole");

    // Remove the new server again, so that each round starts from the same members.
    world.boot(leader);
    let members = world.servers();
    world.on_client(ABOVE, async move { remove(&client(&members, super::DEADLINE)?, newcomer).await }).await?;
    world.retire(newcomer);
    world.on_client(ABOVE, same_state(all)).await?;
    Ok(half_done)
}
