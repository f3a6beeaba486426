//! A cluster of real processes for one test.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::{Deref, DerefMut},
    path::Path,
};

use ringfence_client::Client;
use ringfence_cluster::{Builder, Cluster, Node, settings::NodeSettings};
use ringfence_proto::v1::MemberStatus;

use super::{
    binaries,
    raw::Raw,
    tls,
    wait::{poll, until},
};

/// Running nodes, each with its own data directory. They are killed on drop.
#[derive(Debug)]
pub struct TestCluster {
    cluster: Cluster,
}

impl Deref for TestCluster {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.cluster
    }
}

impl DerefMut for TestCluster {
    fn deref_mut(&mut self) -> &mut Cluster {
        &mut self.cluster
    }
}

impl TestCluster {
    /// Starts this many nodes with the default settings, and waits until they have a leader.
    ///
    /// # Panics
    /// If they can't be started.
    pub async fn start(nodes: usize) -> Self {
        Self::of(Cluster::builder().nodes(nodes)).await
    }

    /// Starts this many nodes, and connects a client to them.
    pub async fn with_client(nodes: usize) -> (Self, Client) {
        let cluster = Self::start(nodes).await;
        let client = cluster.client().await;
        (cluster, client)
    }

    /// Starts one node, and returns a connection to it too.
    pub async fn single() -> (Self, Raw) {
        let cluster = Self::start(1).await;
        let node = cluster.raw(1);
        (cluster, node)
    }

    /// Returns a builder with long election timeouts, for a test that needs a member to stay the
    /// leader, or to stay eligible for election. With the default timeouts, a busy machine or one
    /// slow sync could legitimately change that.
    #[must_use]
    pub fn steady(nodes: usize) -> Builder {
        let builder = Cluster::builder().nodes(nodes).setting("election_timeout_ms_min", 1500);
        builder.setting("election_timeout_ms_max", 2000)
    }

    /// Starts the cluster that `builder` describes.
    ///
    /// # Panics
    /// If it can't be started.
    pub async fn of(builder: Builder) -> Self {
        Self::of_program(builder, binaries::server()).await
    }

    /// Writes the files of the cluster that `builder` describes, without starting any node.
    ///
    /// # Panics
    /// If they can't be written.
    #[must_use]
    pub fn prepare(builder: Builder) -> Self {
        let cluster = builder.several_workers().binary(binaries::server()).build();
        Self { cluster: cluster.unwrap_or_else(|error| panic!("{error}")) }
    }

    /// Starts a cluster with this program, which must be the server or exec it. Waits until the
    /// cluster has raised its feature level. Raising the level uses up revision 1, so clients'
    /// writes begin at revision 2.
    ///
    /// # Panics
    /// If it can't be started.
    pub async fn of_program(builder: Builder, program: &Path) -> Self {
        let cluster = builder.several_workers().binary(program).start().await;
        let test_cluster = Self { cluster: cluster.unwrap_or_else(|error| panic!("{error}")) };
        test_cluster.level().await;
        test_cluster
    }

    /// Ids of all nodes.
    #[must_use]
    pub fn ids(&self) -> Vec<u64> {
        self.nodes().iter().map(Node::id).collect()
    }

    /// Ids of all nodes but one.
    #[must_use]
    pub fn others(&self, except: u64) -> Vec<u64> {
        self.ids().into_iter().filter(|id| *id != except).collect()
    }

    /// Starts these nodes' processes, without waiting for them.
    pub fn spawn(&self, ids: impl IntoIterator<Item = u64>) {
        ids.into_iter().for_each(|id| self.node(id).spawn().unwrap());
    }

    /// Kills these running nodes, one after the other.
    pub async fn kill(&self, ids: impl IntoIterator<Item = u64>) {
        for id in ids {
            self.node(id).kill().await.unwrap();
        }
    }

    /// Returns the node with this id.
    ///
    /// # Panics
    /// If there is no such node.
    #[must_use]
    pub fn node(&self, id: u64) -> &Node {
        self.cluster.node(id).unwrap_or_else(|error| panic!("{error}"))
    }

    /// One node's process id.
    ///
    /// # Panics
    /// If it isn't running.
    #[must_use]
    pub fn pid(&self, id: u64) -> i32 {
        self.node(id).process().expect("a process").pid()
    }

    /// A connection to one node.
    #[must_use]
    pub fn raw(&self, id: u64) -> Raw {
        let address = self.node(id).client_address();
        if self.has_tls() { Raw::on(tls::channel(address, tls::group(&self.certs()))) } else { Raw::at(address) }
    }

    /// Waits until a majority follows a leader, and returns the leader's id.
    ///
    /// # Panics
    /// If no leader is elected in time.
    pub async fn leader(&self) -> u64 {
        self.cluster.leader().await.unwrap_or_else(|error| panic!("{error}"))
    }

    /// Returns the id of a follower.
    ///
    /// # Panics
    /// If no leader is elected in time, or the cluster has only one node.
    pub async fn follower(&self) -> u64 {
        let leader = self.leader().await;
        self.ids().into_iter().find(|id| *id != leader).expect("a second node")
    }

    /// Starts a node that was killed or stopped, and waits until it follows a leader.
    ///
    /// # Panics
    /// If it doesn't.
    pub async fn revive(&self, id: u64) {
        self.start_node(id).await.unwrap_or_else(|error| panic!("{error}"));
    }

    /// Restarts a founder with `join = true`, so that its cluster may outgrow its `members`.
    ///
    /// # Panics
    /// If its configuration can't be changed, or it doesn't start again.
    pub async fn restart_with_join(&self, id: u64) {
        let node = self.node(id);
        let settings = NodeSettings { join: true, ..NodeSettings::load(node.config()).unwrap() };
        settings.save(node.config()).unwrap();
        node.stop().await.unwrap();
        self.revive(id).await;
    }

    /// A client that knows all nodes.
    ///
    /// # Panics
    /// If no node answers.
    pub async fn client(&self) -> Client {
        if !self.has_tls() {
            return Client::connect(self.endpoints()).await.unwrap_or_else(|error| panic!("{error}"));
        }
        let client = self.client_builder().build().unwrap_or_else(|error| panic!("{error}"));
        client.cluster().members().await.unwrap_or_else(|error| panic!("{error}"));
        client
    }

    /// Waits until all members have applied the same entries, and checks that their states are
    /// equal. No client may be writing, and no session may be open.
    ///
    /// # Panics
    /// If the members never reach the same log index, their states differ, or one goes back.
    pub async fn settle(&self) {
        let (mut states, mut positions) = (BTreeMap::new(), BTreeMap::new());
        until("all members to have applied the same entries", async || {
            let mut indexes = BTreeSet::new();
            for id in self.ids() {
                let status = self.raw(id).status().await.map_err(|status| format!("{status:?}"))?;
                let (index, revision) = (status.applied_index, status.revision);
                let state = (status.state_hash, revision);
                let (first, expected) = *states.entry(index).or_insert((id, state));
                assert_eq!(state, expected, "the hashes and revisions of members {id} and {first} after entry {index}");
                let before = positions.insert(id, (index, revision)).unwrap_or((0, 0));
                assert!(index >= before.0, "member {id} went back from entry {} to {index}", before.0);
                assert!(revision >= before.1, "member {id} went back from revision {} to {revision}", before.1);
                indexes.insert(index);
            }
            if indexes.len() == 1 { Ok(()) } else { Err(format!("they are at {indexes:?}")) }
        })
        .await;
    }

    /// Waits until the cluster has raised its feature level. After that, the log grows by itself
    /// only while a session is open.
    ///
    /// # Panics
    /// If it never does.
    pub async fn level(&self) {
        for id in self.ids() {
            self.until_status(id, "a raised feature level", |status| status.cluster_level == status.level).await;
        }
    }

    /// Waits until a node answers with a status that satisfies `holds`, and returns that status.
    pub async fn until_status(&self, id: u64, what: &str, holds: impl Fn(&MemberStatus) -> bool) -> MemberStatus {
        poll(what, async || self.raw(id).status().await, |status| status.as_ref().is_ok_and(&holds)).await.unwrap()
    }

    /// Waits until a node gives `reason` for not taking part, and returns its whole message.
    pub async fn until_waits_for(&self, id: u64, reason: &str) -> String {
        self.until_status(id, reason, |status| status.waits_for.contains(reason)).await.waits_for
    }

    /// Waits until the end of a node's log contains `words`, and returns that end.
    pub async fn until_logged(&self, id: u64, words: &str) -> String {
        poll(words, async || self.node(id).log_tail(1000), |log| log.contains(words)).await
    }

    /// Restores a backup into a prepared node, without starting it. The new cluster grants locks at
    /// once. Panics if the restore fails.
    pub async fn restore(&self, id: u64, backup: impl AsRef<Path>) {
        let [backup, config] = [backup.as_ref(), self.node(id).config()].map(|path| path.to_str().unwrap());
        let (code, said) = binaries::run_server(&["restore", backup, "--config", config, "--lock-wait=0"]).await;
        assert_eq!(code, Some(0), "{said}");
    }
}
