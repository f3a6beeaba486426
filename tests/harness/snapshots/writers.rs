//! Clients that first write all keys at full speed, and then write at a constant rate.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use futures::{StreamExt, TryStreamExt, stream};
use ringfence_client::Client;
use ringfence_cluster::Cluster;
use tokio::task::JoinSet;

use super::{
    findings::Write,
    size::{CLIENTS, Size},
};

/// The number of concurrent writes while the keys are first written. These writes share one
/// connection.
const AT_A_TIME: usize = 512;
/// The distance between the key numbers of two consecutive writes. It is a large prime, so the
/// writes spread over all keys.
const STRIDE: usize = 7_368_787;

/// Writes each key once.
pub async fn fill(cluster: &Cluster, size: Size, report_progress: impl Fn(&str)) -> anyhow::Result<()> {
    let keys = size.keys;
    let client = cluster.client_builder().deadline(Duration::from_secs(60)).build()?;
    let put = |number| {
        let client = client.clone();
        async move { client.kv().put(key(number), vec![0x5a; size.value_bytes]).await }
    };
    let mut putting = stream::iter(0..keys).map(put).buffer_unordered(AT_A_TIME);
    let mut done = 0;
    while putting.try_next().await?.is_some() {
        done += 1;
        if done % (keys / 10).max(1) == 0 {
            report_progress(&format!("{done} of {keys} keys are written"));
        }
    }
    Ok(())
}

fn key(number: usize) -> String {
    format!("snapshots/{number:08}")
}

/// The clients that write at a constant rate, each on its own connection.
pub struct Writers {
    over: Arc<AtomicBool>,
    writing: JoinSet<Vec<Write>>,
}

impl Writers {
    /// Starts writing. All times count from `begun`.
    ///
    /// # Errors
    /// If a client can't connect.
    pub async fn start(cluster: &Cluster, size: Size, begun: Instant) -> anyhow::Result<Self> {
        let over = Arc::<AtomicBool>::default();
        let mut clients = Vec::new();
        for _ in 0..CLIENTS {
            clients.push(Client::connect(cluster.endpoints()).await?);
        }
        let (mut writing, first) = (JoinSet::new(), begun.elapsed());
        for (number, client) in (0..).zip(clients) {
            writing.spawn(write(client, number, size, (begun, first), over.clone()));
        }
        Ok(Self { over, writing })
    }

    /// Stops the clients, and returns all their writes.
    ///
    /// # Errors
    /// If a client panicked.
    pub async fn end(mut self) -> anyhow::Result<Vec<Write>> {
        self.over.store(true, Ordering::Relaxed);
        let mut writes = Vec::new();
        while let Some(written) = self.writing.join_next().await {
            writes.extend(written?);
        }
        Ok(writes)
    }
}

/// Runs one client. A write's latency counts from when it was due, even if the previous write
/// delayed it.
async fn write(
    client: Client,
    number: u32,
    size: Size,
    (begun, first): (Instant, Duration),
    over: Arc<AtomicBool>,
) -> Vec<Write> {
    let mut writes = Vec::new();
    for turn in (number..).step_by(CLIENTS) {
        let meant = first + Duration::from_secs(1) * turn / size.rate;
        tokio::time::sleep_until((begun + meant).into()).await;
        if over.load(Ordering::Relaxed) {
            break;
        }
        let key = key((turn as usize).wrapping_mul(STRIDE) % size.keys);
        let failed = client.kv().put(key, vec![0x5a; size.value_bytes]).await.is_err();
        writes.push(Write { meant, took: begun.elapsed().saturating_sub(meant), failed });
    }
    writes
}
