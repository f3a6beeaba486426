//! The connections to etcd that a workload's clients share.

use anyhow::{Context, Result};
use etcd_client::{Client, ConnectOptions};
use futures::stream::{self, StreamExt, TryStreamExt};
use ringfence_bench::{Workload, workload::CALLS_AT_ONCE};

use crate::load::Load;

/// Each connection may log in, and servers limit the passwords that they check at once.
const CONNECTS_AT_ONCE: usize = 9;

/// The connections, which are spread evenly over the servers. Also holds the size of the workload.
pub struct Pool {
    connections: Vec<Client>,
    pub load: Load,
}

impl Pool {
    /// Opens the connections, choosing the endpoints round-robin.
    pub async fn connect(
        endpoints: &[String],
        options: Option<ConnectOptions>,
        connections: usize,
        load: Load,
    ) -> Result<Self> {
        let connect = async |endpoint: &String| {
            Client::connect([endpoint], options.clone()).await.with_context(|| format!("connect to {endpoint}"))
        };
        let endpoints = stream::iter(endpoints.iter().cycle().take(connections));
        let clients = endpoints.map(connect).buffered(CONNECTS_AT_ONCE).try_collect().await?;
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
