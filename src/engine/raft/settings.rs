//! A node's settings.

use std::{collections::BTreeSet, net::SocketAddr, path::PathBuf, time::Duration};

use openraft::{Config, SnapshotPolicy};
use ringfence_listen::TlsFiles;

use super::{StartError, engine::memory::MemoryDisk};

/// The longest that a snapshot may take to reach a member.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(600);
/// A leader tries a member that it doesn't reach at least every 100 ms.
const LISTENS_BEFORE_FOUNDING: Duration = Duration::from_millis(300);
/// Entries of one request to a follower; their bytes are limited too.
const REPLICATE_ENTRIES_MAX: u64 = 1024;

/// Where a node keeps its log and its snapshots.
#[derive(Clone, Debug)]
pub enum DataPlace {
    /// A directory of its own on a real disk. Created if it doesn't exist.
    Directory(PathBuf),
    /// A simulated disk, which outlives the node within the process and forgets on a crash what was
    /// not synced.
    Memory(MemoryDisk),
}

/// The settings that a node starts with.
#[derive(Clone, Debug)]
pub struct NodeSettings {
    /// The cluster's id, equal on all members and never 0: a hash of the configured name. Foreign
    /// peers and foreign data directories are refused by it.
    pub cluster: u64,
    /// This node's id, 1 to 2^63 - 1. Never one that was used before in this cluster.
    pub id: u64,
    /// `host:port` that this node advertises to clients.
    pub client_address: String,
    /// `host:port` that this node advertises to other members.
    pub peer_address: String,
    /// Where the peer service listens.
    pub peer_listen: SocketAddr,
    /// Members speak TLS to each other, with these files: both sides present certificates. Means
    /// nothing in simulation.
    pub peer_tls: Option<TlsFiles>,
    /// This node is added to a cluster, and founds none.
    pub joins: bool,
    /// Founders that never ran and won't soon, as the operator knows: the others found the cluster
    /// without them.
    pub found_without: BTreeSet<u64>,
    /// How long a lone founder waits for a call from an existing cluster before it founds one.
    pub listens_before_founding: Duration,
    /// Where log and snapshots are.
    pub data: DataPlace,
    /// The interval between an idle leader's heartbeats, in milliseconds.
    pub heartbeat_ms: u64,
    /// Shortest silence of a leader after which a follower stands for election, in milliseconds. At
    /// least three heartbeats.
    pub election_timeout_ms_min: u64,
    /// Longest such silence; each node draws its own between the two.
    pub election_timeout_ms_max: u64,
    /// A snapshot is built after so many entries were applied since the last one.
    pub snapshot_entries: u64,
    /// A snapshot is also built after so many bytes of entries since the last one: it bounds the
    /// disk and the time of a start where entries are large.
    pub snapshot_bytes: u64,
    /// So many entries before a snapshot stay in the log, for members that lag a little.
    pub keep_entries: u64,
    /// Bytes of the disk that are kept back: with less room the node takes no more entries.
    pub disk_reserve_bytes: u64,
    /// The newest [feature level](ringfence_core::levels) that this node understands.
    pub level: u32,
    /// The longest that a proposal, a read index or a change of members waits for a quorum.
    pub quorum_timeout: Duration,
    /// The longest that [`super::Node::stop`] tries to hand leadership over.
    pub handover_timeout: Duration,
}

impl NodeSettings {
    /// How long a leader may be silent, or go without an answer of a majority, until it counts as
    /// none.
    pub fn silence_max(&self) -> Duration {
        Duration::from_millis(self.election_timeout_ms_max)
    }

    /// Settings with the defaults: heartbeats of 100 ms, elections after 300 to 500 ms, a snapshot
    /// each 100 000 entries or 64 MiB with 10 000 entries kept, 64 MiB of the disk kept back, 5 s
    /// for a quorum, 1 s for a hand-over.
    pub fn new(cluster: u64, id: u64, peer_listen: SocketAddr, data: DataPlace) -> Self {
        Self {
            cluster,
            id,
            client_address: String::new(),
            peer_address: peer_listen.to_string(),
            peer_listen,
            peer_tls: None,
            joins: false,
            found_without: BTreeSet::new(),
            listens_before_founding: LISTENS_BEFORE_FOUNDING,
            data,
            heartbeat_ms: 100,
            election_timeout_ms_min: 300,
            election_timeout_ms_max: 500,
            snapshot_entries: 100_000,
            snapshot_bytes: 64 << 20,
            keep_entries: 10_000,
            disk_reserve_bytes: 64 << 20,
            level: ringfence_core::levels::LEVEL_NEWEST,
            quorum_timeout: Duration::from_secs(5),
            handover_timeout: Duration::from_secs(1),
        }
    }

    /// Builds openraft's configuration.
    ///
    /// # Errors
    /// If the settings contradict each other.
    pub(super) fn openraft(&self) -> Result<Config, StartError> {
        if self.cluster == 0 || self.id == 0 || self.id > i64::MAX as u64 {
            return Err(StartError::Settings("cluster and node ids are positive, and node ids below 2^63".to_owned()));
        }
        let config = Config {
            cluster_name: format!("{:016x}", self.cluster),
            heartbeat_interval: self.heartbeat_ms,
            election_timeout_min: self.election_timeout_ms_min,
            election_timeout_max: self.election_timeout_ms_max,
            install_snapshot_timeout: u64::try_from(SNAPSHOT_TIMEOUT.as_millis()).unwrap_or(u64::MAX),
            max_payload_entries: REPLICATE_ENTRIES_MAX,
            snapshot_policy: SnapshotPolicy::LogsSinceLast(self.snapshot_entries),
            // Only `upkeep` purges. If openraft did too, its purge could fall behind ours, which it
            // treats as a bug.
            max_in_snapshot_log_to_keep: u64::MAX,
            replication_lag_threshold: self.snapshot_entries.saturating_add(self.keep_entries),
            enable_pre_vote: Some(true),
            // A restarted leader is elected anew, like anyone else.
            enable_leader_restore: Some(false),
            // If a follower has lost entries, the leader sends them again rather than end. The
            // network raises the alarm.
            allow_log_reversion: Some(true),
            ..Config::default()
        };
        config.validate().map_err(|error| StartError::Settings(error.to_string()))
    }
}
