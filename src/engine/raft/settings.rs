//! A node's settings.

use std::{collections::BTreeSet, net::SocketAddr, path::PathBuf, time::Duration};

use openraft::{Config, SnapshotPolicy};
use ringfence_listen::TlsFiles;

use super::StartError;
use crate::storage::{backends::memory::MemoryDisk, growth::Scaling};

/// The longest that a snapshot may take to reach a member. A transfer that stalls ends much sooner.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(7 * 24 * 3600);
/// How long a cluster's only founder waits before founding, in case an existing cluster calls it. A
/// leader retries an unreachable member at least every 100 ms, so this covers three attempts.
const LISTENS_BEFORE_FOUNDING: Duration = Duration::from_millis(300);
/// The maximum number of entries in one replication request. Their total size is limited too.
const REPLICATE_ENTRIES_MAX: u64 = 1024;

/// Where a node keeps its log and its snapshots.
#[derive(Clone, Debug)]
pub enum DataPlace {
    /// A directory on a real disk, used by this node only. It is created if it doesn't exist.
    Directory(PathBuf),
    /// A simulated disk. It survives restarts of the node within the process, and a crash discards
    /// its unsynced writes.
    Memory(MemoryDisk),
}

#[derive(Clone, Debug)]
pub struct NodeSettings {
    /// The cluster's id, equal on all members and never 0: a hash of the configured name. The node
    /// refuses peers and data directories that have another id.
    pub cluster: u64,
    /// This node's id, from 1 to 2^63 - 1. It must not have been used before in this cluster.
    pub id: u64,
    /// `host:port` that this node advertises to clients.
    pub client_address: String,
    /// `host:port` that this node advertises to other members.
    pub peer_address: String,
    pub peer_listen: SocketAddr,
    /// The files for mutual TLS between members; `None` disables TLS. Ignored in simulation.
    pub peer_tls: Option<TlsFiles>,
    /// The peer port accepts only this process's user. Ignored in simulation.
    pub peers_are_own_user: bool,
    /// This node joins an existing cluster, and never founds one.
    pub joins: bool,
    /// Founders that, according to the operator, never ran and won't start soon. The remaining
    /// founders create the cluster without waiting for these.
    pub found_without: BTreeSet<u64>,
    /// How long a cluster's only founder waits before founding, in case an existing cluster calls
    /// it.
    pub listens_before_founding: Duration,
    pub data: DataPlace,
    /// The interval between an idle leader's heartbeats, in milliseconds.
    pub heartbeat_ms: u64,
    /// The shortest election timeout, in milliseconds. It must be at least three heartbeat
    /// intervals.
    pub election_timeout_ms_min: u64,
    /// The longest election timeout, in milliseconds. Each node picks a random timeout between the
    /// two limits.
    pub election_timeout_ms_max: u64,
    /// A leader hands over to a healthy voter with a higher priority.
    pub leader_priority: u32,
    /// The number of applied entries after which the next snapshot is built.
    pub snapshot_entries: u64,
    /// The next snapshot is built once this many bytes have been appended to the log, even if there
    /// are few entries. This bounds disk usage and startup time when entries are large.
    pub snapshot_bytes: u64,
    /// Says which of those two limits grow with the snapshot's size.
    pub snapshot_scaling: Scaling,
    /// The number of entries that stay in the log although a snapshot covers them, so that a
    /// slightly lagging member can catch up without the snapshot.
    pub keep_entries: u64,
    /// The bytes that must stay free on the disk. With less free space, the node refuses further
    /// entries.
    pub disk_reserve_bytes: u64,
    /// The time between two checks of the node's files. Zero switches the checks off.
    pub scrub_interval: Duration,
    /// Whether a node that starts on damaged files replaces them with the leader's state.
    pub self_repair: bool,
    /// The newest [feature level](ringfence_core::levels) that this node understands.
    pub level: u32,
    /// The longest that a proposal, a read index or a change of members waits for a quorum.
    pub quorum_timeout: Duration,
    /// The longest that [`super::Node::stop`] tries to hand leadership over.
    pub handover_timeout: Duration,
}

impl NodeSettings {
    /// How long a leader must be silent before the first follower stands for election.
    pub(crate) fn silence_min(&self) -> Duration {
        Duration::from_millis(self.election_timeout_ms_min)
    }

    /// How long a leader may be silent before followers give up on it. A leader also stops acting
    /// as leader after this long without an answer from a majority.
    pub fn silence_max(&self) -> Duration {
        Duration::from_millis(self.election_timeout_ms_max)
    }

    /// Creates settings with the defaults.
    pub fn new(cluster: u64, id: u64, peer_listen: SocketAddr, data: DataPlace) -> Self {
        Self {
            cluster,
            id,
            client_address: String::new(),
            peer_address: peer_listen.to_string(),
            peer_listen,
            peer_tls: None,
            joins: false,
            peers_are_own_user: false,
            found_without: BTreeSet::new(),
            listens_before_founding: LISTENS_BEFORE_FOUNDING,
            data,
            heartbeat_ms: 100,
            election_timeout_ms_min: 300,
            election_timeout_ms_max: 500,
            leader_priority: 0,
            snapshot_entries: 100_000,
            snapshot_bytes: 64 << 20,
            snapshot_scaling: Scaling::default(),
            keep_entries: 10_000,
            disk_reserve_bytes: 64 << 20,
            scrub_interval: Duration::from_secs(3600),
            self_repair: true,
            level: ringfence_core::levels::LEVEL_NEWEST,
            quorum_timeout: Duration::from_secs(5),
            handover_timeout: Duration::from_secs(1),
        }
    }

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
            // openraft's limit is fixed, so only `purging` can follow one that grows.
            snapshot_policy: match self.snapshot_scaling.entries {
                true => SnapshotPolicy::Never,
                false => SnapshotPolicy::LogsSinceLast(self.snapshot_entries),
            },
            // Turn off openraft's own purging: only `purging` knows which entries a member still
            // needs.
            max_in_snapshot_log_to_keep: u64::MAX,
            replication_lag_threshold: self.snapshot_entries.saturating_add(self.keep_entries),
            enable_pre_vote: Some(true),
            // A leader that restarts must win a new election, like any other member.
            enable_leader_restore: Some(false),
            // If a follower has lost entries, the leader sends them again instead of stopping.
            // `replication::client` raises an alarm about the loss.
            allow_log_reversion: Some(true),
            ..Config::default()
        };
        config.validate().map_err(|error| StartError::Settings(error.to_string()))
    }
}
