//! Measures how long shares take to rebalance after a third of their owners die, and how often
//! shares move during a rolling deployment.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use anyhow::Result;
use futures::future::try_join_all;
use ringfence_client::Client;
use ringfence_harness::{apart::Apart, wait::until};
use ringfence_patterns::{ShardWorker, Shards};

use crate::bench::Bench;

const TTL: Duration = Duration::from_secs(5);

#[derive(Clone)]
struct Fleet {
    name: String,
    shares: u32,
    /// The number of times that work on a share has begun.
    grants: Arc<AtomicU32>,
}

impl Fleet {
    fn new(bench: &Bench, name: String) -> Self {
        Self { name, shares: bench.size(1024, 64), grants: Arc::default() }
    }

    fn join(&self, client: &Client) -> ShardWorker {
        let grants = self.grants.clone();
        Shards::of(client, &self.name, self.shares).ttl(TTL).run(move |share| {
            grants.fetch_add(1, Relaxed);
            async move { share.leaving().await }
        })
    }

    async fn even(&self, bench: &Bench, owners: usize) {
        until("even shares", async || {
            // Each poll reads all claims, so poll slowly, or the polling itself would load the
            // cluster.
            tokio::time::sleep(Duration::from_millis(80)).await;
            match Shards::describe(&bench.client, &self.name).await {
                Ok(info) if info.members.len() == owners && info.is_even() => Ok(()),
                other => Err(other.map(|info| info.loads())),
            }
        })
        .await;
    }
}

pub async fn measure(bench: &Bench) -> Result<()> {
    deaths(bench).await?;
    let (fleet, owners) = (Fleet::new(bench, "quick".to_owned()), bench.size(32, 6));
    let mut workers: Vec<_> = (0..owners).map(|_| fleet.join(&bench.client)).collect();
    let what = format!("moves of a share while {owners} owners are replaced one by one");
    bench.median(&what, "at most 2", async |_| deploy(bench, &fleet, &mut workers, false).await).await?;
    drop(workers);

    // These rounds mostly wait, so they run concurrently.
    let owners = bench.size(4, 2);
    let slow = (0..bench.rounds()).map(async |round| {
        let fleet = Fleet::new(bench, format!("slow/{round}"));
        deploy(bench, &fleet, &mut (0..owners).map(|_| fleet.join(&bench.client)).collect(), true).await
    });
    let what = format!("moves of a share while {owners} owners are replaced, with even shares after each");
    bench.report(&what, "at most 2", try_join_all(slow).await?);
    Ok(())
}

async fn deaths(bench: &Bench) -> Result<()> {
    let (fleet, owners) = (Fleet::new(bench, "deaths".to_owned()), bench.size(100, 6));
    let mut living = Vec::new();
    let round = async |_| {
        living.resize_with(owners, || {
            let fleet = fleet.clone();
            Apart::start(bench.cluster.client_builder(), async move |client| fleet.join(&client))
        });
        fleet.even(bench, owners).await;
        let killed = Instant::now();
        living.drain(..owners / 3);
        fleet.even(bench, living.len()).await;
        Ok(killed.elapsed().as_secs_f64())
    };
    let what = format!("seconds until {} shares are even after a third of {owners} owners died, TTL 5 s", fleet.shares);
    bench.median(&what, "at most 10", round).await
}

/// Simulates a rolling deployment: starts a new owner and stops an old one, until all old owners
/// are replaced. Returns how often a share moved, on average.
async fn deploy(bench: &Bench, fleet: &Fleet, workers: &mut Vec<ShardWorker>, settle: bool) -> Result<f64> {
    let owners = workers.len();
    fleet.even(bench, owners).await;
    fleet.grants.store(0, Relaxed);
    for old in std::mem::take(workers) {
        let new = fleet.join(&bench.client);
        new.ready().await?;
        workers.push(new);
        if settle {
            fleet.even(bench, owners + 1).await;
        }
        old.stop().await;
        if settle {
            fleet.even(bench, owners).await;
        }
    }
    fleet.even(bench, owners).await;
    Ok(f64::from(fleet.grants.load(Relaxed)) / f64::from(fleet.shares))
}
