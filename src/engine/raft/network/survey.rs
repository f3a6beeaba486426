//! Measures the links to all other members, and keeps their connections open.
//!
//! An election needs open connections. A new one with TLS takes a lookup and three round trips,
//! which between distant members is longer than the voters wait for a leader's first heartbeat.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use futures::future::{join, join_all};
use openraft_rt::AsyncRuntime;
use ringfence_proto::v1::PeerLink;
use ringfence_replica::Stopping;

use super::{
    peers::Peers,
    ping::{passes_large, ping},
    pool::{Lane, Pool},
};
use crate::{
    handle::{Raft, membership},
    runtime::Runtime,
};

/// The pause between two rounds, and the timeout of each ping.
const PAUSE: Duration = Duration::from_secs(3);

/// Runs until the member stops.
pub async fn run(raft: Raft, pool: Pool, peers: Peers, stopping: Stopping) {
    let rounds = async {
        let mut suspects = BTreeSet::new();
        loop {
            Runtime::sleep(PAUSE).await;
            let members = membership(&raft);
            let others = members.nodes().filter(|(id, _)| *id != raft.node_id());
            let measurements: Vec<_> = others.map(|(id, addresses)| measure(&pool, *id, &addresses.peer)).collect();
            let mut links: Vec<_> = join_all(measurements).await.into_iter().flatten().collect();
            // One failure isn't enough, because a restart also breaks the connection.
            let failed = links.iter().filter(|link| link.drops_large).map(|link| link.to).collect();
            let failed_before = std::mem::replace(&mut suspects, failed);
            links.iter_mut().for_each(|link| link.drops_large &= failed_before.contains(&link.to));
            peers.set_links(links);
        }
    };
    stopping.run(rounds).await;
}

/// Returns `None` if the member doesn't answer.
async fn measure(pool: &Pool, to: u64, address: &str) -> Option<PeerLink> {
    let round_trip = || async move {
        let began = Instant::now();
        Runtime::timeout(PAUSE, ping(pool, to, address, Lane::Urgent, 0)).await.ok()?.ok()?;
        Some(began.elapsed())
    };
    let first = round_trip().await?;
    let (urgent, forward) =
        (pool.call_client(address, Lane::Urgent).ok()?, pool.call_client(address, Lane::Forward).ok()?);
    let large = Runtime::timeout(PAUSE, passes_large(pool, to, address));
    let (large, _) = join(large, join(urgent.call_link.open(), forward.call_link.open())).await;
    // The first ping may have had to connect.
    let round_trip = round_trip().await?.min(first);
    Some(PeerLink { to, round_trip_us: round_trip.as_micros().try_into().ok()?, drops_large: !large.unwrap_or(false) })
}
