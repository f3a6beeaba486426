//! Leaves a bare majority in which one member needs a slow snapshot. Nothing commits until that
//! snapshot has arrived, so the leader must stay for the whole transfer.

use std::time::Duration;

use futures::future::select_ok;
use rand::{RngExt as _, SeedableRng as _, rngs::SmallRng};
use ringfence_consensus::Membership as _;
use ringfence_probes::messages::SLOW_CHUNKS;
use ringfence_proto::v1::{PutRequest, kv_client::KvClient};
use tokio::time::timeout;
use tracing::info;

use crate::{
    availability::serves,
    schedule::Lasting,
    world::{Kept, World, endpoint, until},
};

/// The election timeouts that each of the snapshot's first chunks takes.
const TIMEOUTS_PER_CHUNK: u32 = 2;
/// A value of this size gives the snapshot enough chunks.
const BALLAST_BYTES: usize = 20_000;
/// The writes between two snapshots while the others leave the member behind.
const WRITES_PER_SNAPSHOT: u32 = 20;
/// The time for a start, an election, and the rest of the snapshot and the log.
const OTHER_STEPS: Duration = Duration::from_secs(20);

/// Checks that the cluster serves after one transfer. All `voters` must work at first. Leaves a
/// minority of them down.
pub async fn check(world: &World, mut voters: Vec<u64>) -> Result<(), String> {
    for id in voters.clone() {
        world.on_client(1, until("a write", move || serves(id, OTHER_STEPS))).await?;
    }
    voters.sort_by_key(|id| Some(*id) != world.leader());
    let Some(lagging) = voters.pop() else { return Ok(()) };
    let minority = voters.split_off(voters.len().div_ceil(2));
    kill(world, lagging);
    leave_behind(world, &voters).await?;

    let gap = Duration::from_millis(world.plan().election_timeout_ms_max) * TIMEOUTS_PER_CHUNK;
    info!(lagging, ?minority, "a member of the majority needs a slow snapshot");
    world.slow_snapshots(gap);
    minority.iter().for_each(|id| kill(world, *id));
    world.boot(lagging);
    let bound = gap * SLOW_CHUNKS + OTHER_STEPS;
    let served = world.on_client(1, async move {
        let tries = voters.into_iter().map(|id| Box::pin(until("a write", move || serves(id, OTHER_STEPS))));
        let served = timeout(bound, select_ok(tries)).await;
        served.map_err(|_| format!("a majority needs one slow snapshot, but hasn't served for {bound:?}"))?.map(drop)
    });
    let served = served.await;
    world.slow_snapshots(Duration::ZERO);
    served
}

fn kill(world: &World, id: u64) {
    let is_effective = world.kill(id, Kept::Nothing);
    world.recorder().fault("lasting-kill", Lasting::Kill(id).sentence(), is_effective);
}

/// Writes until these servers have purged all entries that exist now.
async fn leave_behind(world: &World, servers: &[u64]) -> Result<(), String> {
    let (nodes, first) = (|| servers.iter().filter_map(|id| world.node(*id)), servers[0]);
    let mut chance = SmallRng::seed_from_u64(world.plan().seed);
    let ballast: Vec<u8> = (0..BALLAST_BYTES).map(|_| chance.random()).collect();
    world.on_client(1, until("a large write", move || put(first, ballast.clone()))).await?;
    let last = nodes().map(|node| node.status().last_log).max().unwrap_or(0);
    while nodes().any(|node| node.status().purged <= last) {
        for _ in 0..WRITES_PER_SNAPSHOT {
            world.on_client(1, until("a write", move || serves(first, OTHER_STEPS))).await?;
        }
        for node in nodes() {
            node.snapshot().await;
        }
    }
    Ok(())
}

async fn put(id: u64, value: Vec<u8>) -> Result<(), String> {
    let mut kv = KvClient::connect(endpoint(id)).await.map_err(|error| error.to_string())?;
    let put = PutRequest { key: "live/ballast".into(), value: value.into(), ..PutRequest::default() };
    kv.put(put).await.map(drop).map_err(|status| status.to_string())
}
