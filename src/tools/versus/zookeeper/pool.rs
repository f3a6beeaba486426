//! The connections to ZooKeeper that a workload's clients share.

use anyhow::{Context, Result};
use futures::stream::{self, StreamExt, TryStreamExt};
use ringfence_bench::{
    Workload,
    workload::{CALLS_AT_ONCE, TTL},
};
use zookeeper_client::{Acls, Client, CreateMode, CreateOptions, Error};

use super::paths::{key, path};
use crate::load::Load;

/// Options for a persistent node.
const PERSISTENT: CreateOptions<'static> = CreateMode::Persistent.with_acls(Acls::anyone_all());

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
            let client = Client::connector().with_session_timeout(TTL).connect(endpoint).await;
            clients.push(client.with_context(|| format!("connect to {endpoint}"))?);
        }
        Ok(Self { connections: clients, load })
    }

    pub fn client(&self, number: usize) -> Client {
        self.connections[number % self.connections.len()].clone()
    }

    /// Creates the nodes and their parents, because ZooKeeper can write only to an existing node.
    pub async fn prepare(&self, workload: Workload) -> Result<()> {
        let client = self.client(0);
        for directory in ["keys", "locks", "lock", "semaphore", "election"] {
            client.mkdir(&path(directory), &PERSISTENT).await?;
        }
        let (own, keys) = match workload {
            Workload::Lock => (self.load.clients, 0),
            Workload::Handoff | Workload::Semaphore | Workload::Elect => (0, 0),
            _ => (0, self.load.keys),
        };
        let parents = (0..own).map(|number| (path(&format!("locks/{number}")), Vec::new()));
        let keys = (0..keys).map(|number| (key(&self.load, number), self.load.value.clone()));
        let create = |(path, value): (String, Vec<u8>)| {
            let client = &client;
            async move { client.create(&path, &value, &PERSISTENT).await.map(drop) }
        };
        let created = stream::iter(parents.chain(keys)).map(create).buffer_unordered(CALLS_AT_ONCE);
        created.try_for_each(async |()| Ok(())).await?;
        Ok(())
    }

    /// Deletes all nodes that the workloads created.
    pub async fn clear(&self) -> Result<()> {
        let client = &self.client(0);
        for directory in ["keys", "locks", "lock", "semaphore", "election", ""] {
            let directory = path(directory);
            for child in client.list_children(&directory).await? {
                // These children have no children of their own, because all locks have been
                // released.
                absent(client.delete(&format!("{directory}/{child}"), None).await)?;
            }
            absent(client.delete(&directory, None).await)?;
        }
        Ok(())
    }
}

/// Treats the deletion of a missing node as a success.
fn absent(deleted: Result<(), Error>) -> Result<(), Error> {
    match deleted {
        Err(Error::NoNode) => Ok(()),
        other => other,
    }
}
