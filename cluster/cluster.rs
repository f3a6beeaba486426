//! Operations on the whole cluster: starting it, stopping it, and waiting for a leader.

use std::{
    future::Future,
    path::{Path, PathBuf},
    time::Duration,
};

use futures::future::join_all;
use ringfence_client::{Client, ClientBuilder};
use ringfence_proto::v1::ClusterStatusResponse;
use tempfile::TempDir;
use tokio::time::Instant;

use crate::{
    ask,
    certs::{self, CERTS},
    error::ClusterError,
    node::Node,
    ports::{self, ReservedPort},
    process::Condition,
    settings::member_on,
};

/// Timeout for nodes to become ready. It is generous, so that tests don't fail on a busy machine.
/// If a node dies, the wait ends at once.
pub const READY_LIMIT: Duration = Duration::from_secs(60);
/// The polling interval while waiting for nodes.
const POLL: Duration = Duration::from_millis(50);
/// The number of lines from a dead node's log that an error shows.
const TAIL_LINES: usize = 15;

/// A cluster of processes on this machine.
///
/// If the cluster was made with [`Cluster::builder`], dropping it kills its processes and deletes
/// its temporary directory. If the thread is panicking, the directory stays, so that you can read
/// the logs.
#[derive(Debug)]
pub struct Cluster {
    nodes: Vec<Node>,
    directory: PathBuf,
    temporary: Option<TempDir>,
    reserved: Vec<ReservedPort>,
    /// Whether dropping this value kills the processes.
    owned: bool,
    /// The highest id that a node has had. Ids are never reused.
    last_id: u64,
}

impl Cluster {
    pub(crate) fn new(
        nodes: Vec<Node>,
        directory: PathBuf,
        temporary: Option<TempDir>,
        reserved: Vec<ReservedPort>,
    ) -> Self {
        let last_id = nodes.iter().map(Node::id).max().unwrap_or(0);
        Self { nodes, directory, temporary, reserved, owned: true, last_id }
    }

    /// Creates a cluster whose processes keep running after the `Cluster` is dropped.
    pub(crate) fn persistent(nodes: Vec<Node>, directory: PathBuf) -> Self {
        let mut cluster = Self::new(nodes, directory, None, Vec::new());
        cluster.owned = false;
        cluster
    }

    /// All nodes, sorted by id.
    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// Returns the node with this id.
    ///
    /// # Errors
    /// If the cluster has no such node.
    pub fn node(&self, id: u64) -> Result<&Node, ClusterError> {
        let known = || self.nodes.iter().map(Node::id).collect();
        self.nodes.iter().find(|node| node.id() == id).ok_or_else(|| ClusterError::NoSuchNode { id, known: known() })
    }

    /// The directory with the nodes' configuration, data and logs.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// The directory with the certificates, if the cluster was created with TLS: see
    /// [`crate::certs`].
    pub fn certs(&self) -> PathBuf {
        self.directory.join(CERTS)
    }

    /// The client endpoint of every node: `http://host:port`, or `https://host:port` with TLS.
    pub fn endpoints(&self) -> Vec<String> {
        self.nodes.iter().map(Node::endpoint).collect()
    }

    /// Whether the nodes have TLS on their client ports.
    pub fn has_tls(&self) -> bool {
        self.endpoints().iter().any(|endpoint| endpoint.starts_with("https:"))
    }

    /// Returns a builder for a client of all nodes. If the cluster has TLS, the client uses the
    /// cluster's certificates.
    pub fn client_builder(&self) -> ClientBuilder {
        let builder = Client::builder(self.endpoints());
        if self.has_tls() { builder.tls(certs::client_options(&self.certs())) } else { builder }
    }

    /// Writes the files of a new node that can be added to this cluster, and returns its id. The
    /// node gets free ports, the next id, and the first node's program and settings. This method
    /// doesn't start the node.
    ///
    /// # Errors
    /// If there are no free ports, a file can't be written, or the cluster has no node to copy
    /// settings from.
    pub fn make_joining(&mut self) -> Result<u64, ClusterError> {
        let id = self.last_id + 1;
        let Some(like) = self.nodes.first() else {
            return Err(ClusterError::NoSuchNode { id, known: Vec::new() });
        };
        let (client, peer) = (ports::reserve_one()?, ports::reserve_one()?);
        let node = like.joining(&member_on(id, client.number(), peer.number()), &self.directory)?;
        self.reserved.extend([client, peer]);
        self.nodes.push(node);
        self.last_id = id;
        Ok(id)
    }

    /// Kills a node if it runs, and removes it from the list of nodes. Its data stays.
    ///
    /// # Errors
    /// If there is no such node, or its process survives KILL.
    pub async fn retire(&mut self, id: u64) -> Result<(), ClusterError> {
        match self.node(id)?.kill().await {
            Ok(()) | Err(ClusterError::NotRunning { .. }) => {}
            Err(error) => return Err(error),
        }
        self.nodes.retain(|node| node.id() != id);
        Ok(())
    }

    /// Starts all stopped nodes, and waits until all running nodes are ready.
    ///
    /// # Errors
    /// If a process can't be started, dies, or isn't ready within [`READY_LIMIT`].
    pub async fn start(&self) -> Result<(), ClusterError> {
        for node in &self.nodes {
            node.spawn()?;
        }
        self.wait_ready().await
    }

    /// Sends TERM to all running nodes at once, and waits until they have exited.
    ///
    /// # Errors
    /// If a node still runs after [`crate::STOP_LIMIT`]. The other nodes are stopped anyway.
    pub async fn stop(&self) -> Result<(), ClusterError> {
        self.end_all(Node::stop).await
    }

    /// Sends KILL to all running nodes at once, and waits until they have exited.
    ///
    /// # Errors
    /// If a process survives KILL.
    pub async fn kill_all(&self) -> Result<(), ClusterError> {
        self.end_all(Node::kill).await
    }

    /// Restarts a node, and waits until it is ready. A running node is stopped with TERM, and a
    /// paused node with KILL.
    ///
    /// # Errors
    /// The errors of [`Node::stop`] and [`Cluster::start`].
    pub async fn restart(&self, id: u64) -> Result<(), ClusterError> {
        let node = self.node(id)?;
        match node.condition() {
            Condition::Running => node.stop().await?,
            Condition::Paused => node.kill().await?,
            Condition::Gone => {}
        }
        self.start_node(id).await
    }

    /// Starts a node that was stopped or killed, and waits until it is ready.
    ///
    /// # Errors
    /// The errors of [`Cluster::start`].
    pub async fn start_node(&self, id: u64) -> Result<(), ClusterError> {
        self.node(id)?.spawn()?;
        self.wait_node(id).await
    }

    /// Waits until all running nodes answer and follow the same leader. Paused nodes are ignored.
    ///
    /// # Errors
    /// If a node dies meanwhile, or the wait takes longer than [`READY_LIMIT`].
    pub async fn wait_ready(&self) -> Result<(), ClusterError> {
        self.until("all running nodes agree on a leader", &self.nodes, || async {
            let mut seen = None;
            for node in self.nodes.iter().filter(|node| node.should_answer()) {
                let leader = leader_of(node).await?;
                if *seen.get_or_insert(leader) != leader {
                    return Err(format!("node {} follows {leader}, but other nodes follow another leader", node.id()));
                }
            }
            Ok(())
        })
        .await
    }

    /// Waits until a node answers, knows a leader, and has applied every entry that was committed
    /// before the node started.
    ///
    /// # Errors
    /// If the node dies meanwhile, or the wait takes longer than [`READY_LIMIT`].
    pub async fn wait_node(&self, id: u64) -> Result<(), ClusterError> {
        let node = self.node(id)?;
        let what = format!("node {id} follows a leader");
        self.until(&what, std::slice::from_ref(node), || async { leader_of(node).await.map(drop) }).await
    }

    /// Waits until a majority of the nodes, including the leader, agree on which node leads.
    /// Returns the leader's id.
    ///
    /// # Errors
    /// If the wait takes longer than [`READY_LIMIT`].
    pub async fn leader(&self) -> Result<u64, ClusterError> {
        self.until("a majority follows one leader", &[], || async {
            let mut followed = Vec::new();
            for node in self.nodes.iter().filter(|node| node.condition() == Condition::Running) {
                if let Ok(answer) = ask::status(node, true).await {
                    followed.push((node.id(), answer.leader));
                }
            }
            let led_by_itself = followed.iter().find(|(id, leader)| {
                let follow = followed.iter().filter(|(_, other)| other == leader).count();
                id == leader && follow * 2 > self.nodes.len()
            });
            led_by_itself.map(|(id, _)| *id).ok_or_else(|| format!("node and leader: {followed:?}"))
        })
        .await
    }

    /// Fetches the status of all members through one node.
    ///
    /// # Errors
    /// If the node doesn't answer within a few seconds.
    pub async fn status(&self, id: u64) -> Result<ClusterStatusResponse, ClusterError> {
        ask::status(self.node(id)?, false).await
    }

    /// Fetches only this node's own status.
    ///
    /// # Errors
    /// If the node doesn't answer within a few seconds.
    pub async fn status_local(&self, id: u64) -> Result<ClusterStatusResponse, ClusterError> {
        ask::status(self.node(id)?, true).await
    }

    /// Polls `ask` until it succeeds. Fails at once if one of the `needed` nodes dies.
    pub(crate) async fn until<T, F>(
        &self,
        what: &str,
        needed: &[Node],
        mut ask: impl FnMut() -> F,
    ) -> Result<T, ClusterError>
    where
        F: Future<Output = Result<T, String>>,
    {
        let begun = Instant::now();
        loop {
            let last = match ask().await {
                Ok(answer) => return Ok(answer),
                Err(last) => last,
            };
            if let Some(node) = needed.iter().find(|node| node.has_died()) {
                return Err(ClusterError::Died {
                    id: node.id(),
                    log: node.log().to_owned(),
                    tail: node.log_tail(TAIL_LINES),
                });
            }
            if begun.elapsed() > READY_LIMIT {
                return Err(ClusterError::TimedOut { what: what.to_owned(), waited: READY_LIMIT, last });
            }
            tokio::time::sleep(POLL).await;
        }
    }

    async fn end_all<'a, F>(&'a self, end: impl Fn(&'a Node) -> F) -> Result<(), ClusterError>
    where
        F: Future<Output = Result<(), ClusterError>>,
    {
        let ends = self.nodes.iter().filter(|node| node.condition() != Condition::Gone).map(end);
        let ended = join_all(ends).await;
        // A node that has exited by itself counts as stopped.
        let failed = ended.into_iter().find(|end| !matches!(end, Ok(()) | Err(ClusterError::NotRunning { .. })));
        failed.unwrap_or(Ok(()))
    }
}

/// Returns the leader that this node follows, or the reason why the node isn't ready.
async fn leader_of(node: &Node) -> Result<u64, String> {
    match ask::status(node, true).await {
        Ok(answer) if answer.leader == 0 => Err(format!("node {} knows no leader", node.id())),
        Ok(answer) if answer.members.iter().any(|own| own.caught_up == Some(false)) => {
            Err(format!("node {} has yet to catch up", node.id()))
        }
        Ok(answer) => Ok(answer.leader),
        Err(error) => Err(error.to_string()),
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if !self.owned {
            return;
        }
        for node in &self.nodes {
            node.destroy();
        }
        self.reserved.clear();
        if std::thread::panicking()
            && let Some(directory) = self.temporary.take()
        {
            eprintln!("The nodes' logs are kept in {}.", directory.keep().display());
        }
    }
}
