//! One follower syncs slowly under many small writes, and then another member is killed. The slow
//! follower must have kept up: writes resume soon, and no lock is lost.

use std::{
    path::PathBuf,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use ringfence_client::{Client, LockGuard};
use ringfence_cluster::Cluster;
use tokio::{
    task::JoinSet,
    time::{interval_at, sleep},
};

use crate::control::{self, Control};

const LEADER: u64 = 1;
const FAST: u64 = 2;
const SLOW: u64 = 3;
/// The slowest sync that the manual allows.
const SYNC_US: i64 = 100_000;
const LOCKS: usize = 1000;
const TTL: Duration = Duration::from_secs(10);
const WRITES_PER_SECOND: u32 = 2000;
/// Enough to keep up the rate while each write waits for the slow disk.
const WRITERS: u32 = 500;
const STOP_MAX: Duration = Duration::from_secs(2);

/// The configuration of a run with a slow follower.
#[derive(Debug)]
pub struct SlowFollower {
    /// How long the clients write before the kill.
    pub time: Duration,
    /// The working directory.
    pub directory: PathBuf,
    /// The server's program.
    pub program: PathBuf,
    /// The library that delays syncs.
    pub library: PathBuf,
}

impl SlowFollower {
    /// Kills the fast follower of one cluster and the leader of another, and prints the figures.
    ///
    /// # Errors
    /// If the setup fails, writes stop for too long, or a lock is lost.
    pub async fn run(&self) -> Result<()> {
        for (victim, name) in [(FAST, "the fast follower"), (LEADER, "the leader")] {
            let figures = self.kill(victim).await.with_context(|| format!("killing {name}"))?;
            println!("killing {name}: {figures}");
        }
        Ok(())
    }

    async fn kill(&self, victim: u64) -> Result<String> {
        let cluster = self.start(victim).await?;
        let client = cluster.client_builder().build()?;
        client.cluster().transfer_leader(Some(LEADER)).await.context("choose the leader")?;
        let guards = take_locks(&client).await?;

        let begun = Instant::now();
        // A lease that the kill has cost ends within its TTL.
        let end = begun + self.time + TTL + STOP_MAX;
        let writers: JoinSet<_> = (0..WRITERS).map(|number| write(client.clone(), number, begun, end)).collect();
        sleep(self.time).await;
        ensure!(cluster.leader().await? == LEADER, "the leader changed without a fault");
        let killed = Instant::now();
        cluster.node(victim)?.kill().await?;
        let mut written = writers.join_all().await.concat();
        written.extend([killed, end]);
        written.sort_unstable();

        let (before, after) = written.split_at(written.partition_point(|at| *at < killed));
        let rate = before.len() as f64 / (killed - begun).as_secs_f64();
        let stop = after.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or_default();
        let lost = guards.iter().filter(|guard| !guard.session().is_valid()).count();
        let figures = format!(
            "after {rate:.0} writes a second, writes stopped for {stop:.2?}, and {lost} of {LOCKS} locks were lost"
        );
        ensure!(stop <= STOP_MAX && lost == 0, "{figures}");
        ensure!(rate >= f64::from(WRITES_PER_SECOND) * 0.95, "the load stayed too light: {figures}");
        Ok(figures)
    }

    async fn start(&self, victim: u64) -> Result<Cluster> {
        let directory = self.directory.join(format!("kill-{victim}"));
        let file = directory.join("control");
        let builder = Cluster::builder().several_workers().nodes(3).directory(directory).binary(&self.program);
        let cluster = builder.through(SLOW, control::preloading(&self.library, &file)).build()?;
        Control::make(file)?.with_sync_delay(SYNC_US)?;
        cluster.start().await?;
        Ok(cluster)
    }
}

async fn take_locks(client: &Client) -> Result<Vec<LockGuard>> {
    let locks = (0..LOCKS).map(|number| client.lock(format!("lock-{number}")).ttl(TTL).acquire());
    let taken = locks.collect::<JoinSet<_>>().join_all().await;
    taken.into_iter().collect::<Result<_, _>>().context("take the locks")
}

/// Writes one key at this writer's share of the rate. Returns the times of the acknowledgements.
async fn write(client: Client, number: u32, begun: Instant, end: Instant) -> Vec<Instant> {
    let gap = Duration::from_secs(1) / WRITES_PER_SECOND;
    let mut turns = interval_at((begun + gap * number).into(), gap * WRITERS);
    let mut written = Vec::new();
    while Instant::now() < end {
        turns.tick().await;
        if client.kv().put(format!("key-{number}"), "value").await.is_ok() {
            written.push(Instant::now());
        }
    }
    written
}
