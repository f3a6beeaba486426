//! The connections to etcd that a workload's clients share.

use anyhow::{Context, Result};
use etcd_client::Client;
use futures::stream::{self, StreamExt, TryStreamExt};
use ringfence_bench::{Workload, workload::CALLS_AT_ONCE};

use crate::load::Load;

/// The connections, which are spread evenly over the servers. Also holds the size of the workload.
pub struct Pool {
    connections: Vec<Client>,
    pub load: Load,
}

impl Pool {
    /// Opens the connections, choosing the endpoints round-robin.
    pub async fn connect(endpoints: &[String], connections: usize, load: Load) -> Result<Self> {
        let mut clients = Vec::new();
        for number in 0..connections {
            let endpoint = &endpoints[number % endpoints.len()];
            clients.push(Client::connect([endpoint], None).await.with_context(|| format!("connect to {endpoint}"))?);
        }
        Ok(Self { connections: clients, load })
    }

    pub fn client(&self, number: usize) -> Client {
        self.connections[number % self.connections.len()].clone()
    }

    pub async fn prepare(&self, workload: Workload) -> Result<()> {
        let client = self.client(0);
        let puts = stream::iter(0..if workload.reads() { self.load.keys } else { 1 }).map(|number| {
            let mut client = client.clone();
            async move { client.put(self.load.key(number), self.load.value.clone(), None).await }
        });
        puts.buffer_unordered(CALLS_AT_ONCE).try_for_each(async |_| Ok(())).await?;
        Ok(())
    }
}
