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
        let connect = async |endpoint: &String| {
            let client = Client::connector().with_session_timeout(TTL).connect(endpoint).await;
            client.with_context(|| format!("connect to {endpoint}"))
        };
        let endpoints = stream::iter(endpoints.iter().cycle().take(connections));
        let clients = endpoints.map(connect).buffered(CALLS_AT_ONCE).try_collect().await?;
        Ok(Self { connections: clients, load })
    }

    pub fn client(&self, number: usize) -> Client {
        self.connections[number % self.connections.len()].clone()
    }

    /// Creates the nodes and their parents, because ZooKeeper can write only to an existing node.
    pub async fn prepare(&self, workload: Workload) -> Result<()> {
        let client = self.client(0);
        let directories = ["keys", "locks", "lock", "semaphore", "election"].map(path);
        futures::future::try_join_all(directories.iter().map(|directory| client.mkdir(directory, &PERSISTENT))).await?;
        let (own, keys) = match workload {
            Workload::Lock => (self.load.clients, 0),
            Workload::Handoff | Workload::Semaphore | Workload::Elect => (0, 0),
            _ => (0, self.load.keys),
        };
        let parents = (0..own).map(|number| (path(&format!("locks/{number}")), Vec::new()));
        let keys = (0..keys).map(|number| (key(&self.load, number), self.load.value.clone()));
        let create = |(path, value): (String, Vec<u8>)| {
            let client = &client;
            async move {
                match client.create(&path, &value, &PERSISTENT).await {
                    // An earlier run has kept its nodes.
                    Err(Error::NodeExists) => client.set_data(&path, &value, None).await.map(drop),
                    other => other.map(drop),
                }
            }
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
            // These children have no children of their own, because all locks have been released.
            let children = stream::iter(client.list_children(&directory).await?).map(Ok);
            let delete = async |child: String| absent(client.delete(&format!("{directory}/{child}"), None).await);
            children.try_for_each_concurrent(CALLS_AT_ONCE, delete).await?;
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
