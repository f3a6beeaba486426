//! One server founds a cluster, which grows to three members. Then the founder loses its disk.
//!
//! The founder's configuration still lists no other member, so the cluster grows only by force, and
//! the founder must raise an alarm. When the founder restarts with an empty disk, the leader
//! contacts it immediately. The founder must then wait to be readmitted, and must not bootstrap a
//! second cluster.

use std::time::Duration;

use ringfence_consensus::AlarmKind;

use super::steps::{ABOVE, DEADLINE, agreed, alarm, force_voter, said, same_state, until_true};
use crate::world::{World, client};

const FOUNDER: u64 = 1;

pub(super) async fn script(world: World) -> Result<(), String> {
    world.on_client(ABOVE, agreed(vec![FOUNDER], 0)).await?;
    let joined = vec![world.new_server(), world.new_server()];
    for id in &joined {
        force_voter(&world, FOUNDER, *id).await?;
    }
    alarm(&world, FOUNDER, AlarmKind::UnsafeFounding).await?;

    world.lose_disk(FOUNDER);
    let leader = world.on_client(ABOVE, agreed(joined, FOUNDER)).await?;
    // At startup, the founder listens for a leader for a while before it bootstraps a cluster. Slow
    // down the readmission, so that it takes longer than that wait.
    world.apply_time(leader, Duration::from_secs(1));
    world.boot(FOUNDER);
    until_true("the founder to take part", || world.takes_part(FOUNDER)).await?;
    world.apply_time(leader, Duration::ZERO);
    let ask = async { client(&[FOUNDER], DEADLINE)?.cluster().members().await.map_err(said) };
    if world.on_client(ABOVE, ask).await?.members.len() != 3 {
        return Err("the founder has founded a second cluster, although the leader called it".to_owned());
    }
    world.on_client(ABOVE, same_state(world.servers())).await
}
