//! Clients that send requests without a pause.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use anyhow::bail;
use ringfence_cluster::Cluster;
use ringfence_proto::v1::{RangeRequest, TxnRequest};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};
use tonic::{Code, Status};

use super::kinds::Size;
use crate::raw::{self, Raw, bytes, put, then_put};

/// Concurrent calls on one connection.
const CALLS: usize = 1_000;
/// The number of clients that read all keys.
const READERS: usize = 16;
/// Puts in one transaction.
const TXN_PUTS: usize = 100;
/// Bytes of a value.
const VALUE_BYTES: usize = 1_024;
/// The pause after a refused call, which is the retry delay that the server suggests.
const RETRY_AFTER: Duration = Duration::from_millis(100);

/// Counts the outcomes of a load's calls.
#[derive(Debug, Default)]
pub struct Load {
    /// Calls that succeeded.
    pub done: u64,
    /// Calls that were refused because of overload.
    pub refused: u64,
}

#[derive(Default)]
struct Counts {
    done: AtomicU64,
    refused: AtomicU64,
}

impl Load {
    /// Keeps `size.count` writes in flight at the leader, each to its own key.
    pub async fn writes(cluster: &Cluster, prefix: &str, size: Size) -> anyhow::Result<Self> {
        let value = "v".repeat(VALUE_BYTES);
        let leader = leader(cluster).await?;
        let clients: Vec<Raw> = (0..size.count.div_ceil(CALLS)).map(|_| Raw::at(&leader)).collect();
        let counts = Arc::<Counts>::default();
        let mut working = JoinSet::new();
        let until = Instant::now() + size.lasts;
        for (number, client) in (0..size.count).zip(clients.iter().cycle()) {
            let (mut client, counts) = (client.clone(), counts.clone());
            let request = put(&format!("{prefix}{number}"), &value);
            working.spawn(async move {
                while Instant::now() < until {
                    let answer = client.kv.put(request.clone()).await;
                    counts.count(answer.map(drop)).await;
                }
            });
        }
        working.join_all().await;
        counts.load()
    }

    /// Reads all keys in a loop, page by page.
    pub async fn ranges(cluster: &Cluster, size: Size) -> anyhow::Result<Self> {
        fill(cluster, size.count).await?;
        let clients = connect(cluster, READERS);
        let counts = Arc::<Counts>::default();
        let mut working = JoinSet::new();
        let until = Instant::now() + size.lasts;
        for mut client in clients {
            let counts = counts.clone();
            working.spawn(async move {
                let mut from = bytes("overload/");
                while Instant::now() < until {
                    let request =
                        RangeRequest { key: from.clone(), range_end: bytes("overload0"), ..Default::default() };
                    let answer = client.kv.range(request).await.map(tonic::Response::into_inner);
                    let last = answer.as_ref().ok().filter(|page| page.more).and_then(|page| page.kvs.last());
                    from = last.map_or_else(|| bytes("overload/"), |last| [&last.key[..], &[0]].concat().into());
                    counts.count(answer.map(drop)).await;
                }
            });
        }
        working.join_all().await;
        counts.load()
    }
}

impl Counts {
    /// Counts a call's result, and pauses after a failure.
    async fn count(&self, answer: Result<(), Status>) {
        match answer {
            Ok(()) => drop(self.done.fetch_add(1, Ordering::Relaxed)),
            Err(status) if status.code() == Code::ResourceExhausted => {
                let (_, reason) = raw::refusal::<()>(Err(status));
                assert_eq!(reason, "OVERLOADED");
                self.refused.fetch_add(1, Ordering::Relaxed);
                sleep(RETRY_AFTER).await;
            }
            // A call that waited too long has an unknown outcome, which this load doesn't check.
            Err(_) => sleep(RETRY_AFTER).await,
        }
    }

    fn load(&self) -> anyhow::Result<Load> {
        let load = Load { done: self.done.load(Ordering::Relaxed), refused: self.refused.load(Ordering::Relaxed) };
        if load.done == 0 {
            bail!("no call of the load succeeded");
        }
        Ok(load)
    }
}

/// Opens this many connections, choosing the nodes round-robin.
fn connect(cluster: &Cluster, connections: usize) -> Vec<Raw> {
    cluster.nodes().iter().cycle().take(connections).map(|node| Raw::at(node.client_address())).collect()
}

/// Writes this many keys.
async fn fill(cluster: &Cluster, keys: usize) -> anyhow::Result<()> {
    let value = "v".repeat(VALUE_BYTES / 4);
    let mut working = JoinSet::new();
    let clients = connect(cluster, READERS);
    for (number, client) in clients.iter().enumerate() {
        let (mut client, value) = (client.clone(), value.clone());
        let own: Vec<usize> = (number..keys).step_by(READERS).collect();
        working.spawn(async move {
            for keys in own.chunks(TXN_PUTS) {
                let then = keys.iter().map(|key| then_put(put(&format!("overload/keys/{key:08}"), &value)));
                client.kv.txn(TxnRequest { then: then.collect(), ..Default::default() }).await?;
            }
            Ok::<(), Status>(())
        });
    }
    working.join_all().await.into_iter().collect::<Result<(), Status>>()?;
    Ok(())
}

/// The leader's client address.
pub async fn leader(cluster: &Cluster) -> anyhow::Result<String> {
    Ok(cluster.node(cluster.leader().await?)?.client_address().to_owned())
}
