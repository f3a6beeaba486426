//! The configuration of a world.

use std::{path::PathBuf, time::Duration};

use ringfence_core::levels::LEVEL_NEWEST;

use crate::{schedule::limits::Limits, techniques::Technique};

#[derive(Clone, Debug)]
pub struct Plan {
    /// The number of servers that form the initial cluster. Their ids count from 1.
    pub servers: u8,
    /// The feature level that the initial servers support at first.
    pub level: u32,
    /// Machines for clients, numbered from 1.
    pub clients: u8,
    /// The seed of the world's own generators.
    pub seed: u64,
    /// The number of entries between two snapshots.
    pub snapshot_entries: u64,
    /// The bytes of entries between two snapshots.
    pub snapshot_bytes: u64,
    /// The number of entries that the log retains from before the latest snapshot.
    pub keep_entries: u64,
    /// The interval of a leader's heartbeats.
    pub heartbeat_ms: u64,
    pub election_timeout_ms_min: u64,
    pub election_timeout_ms_max: u64,
    /// The duration of a sync on a healthy disk.
    pub sync_time: Duration,
    /// The longest round trip that distance adds between two servers.
    pub round_trip: Duration,
    /// The bandwidth of each link between servers; 0 if it is unlimited.
    pub kbit_per_s: u64,
    /// The size limits that are lower than in production.
    pub limits: Limits,
    /// The server with a higher `leader_priority`; 0 if there is none.
    pub preferred: u64,
    /// If set, the logs are in real sled databases in this directory, instead of on simulated
    /// disks. All written data then survives a kill, and the history doesn't record the disks'
    /// contents.
    pub real_disks: Option<PathBuf>,
    /// If true, servers serve ZooKeeper's protocol, provided that their version supports it.
    pub zookeeper: bool,
    /// If true, servers serve Redis' protocol, provided that their version supports it.
    pub redis: bool,
    /// If true, the workers stay with one server each, and retry nothing.
    pub hiccups: bool,
    /// The server that has no such callers, because it fails for longer.
    pub failing_leader: Option<u64>,
    /// If true, workers take sets of locks, campaign with priorities, and hang under `max_hold`.
    pub sets: bool,
    /// If true, the workers in `workload/moments` bring about rare situations, and watches receive
    /// each revision in small parts.
    pub moments: bool,
    /// If true, workers send bursts of writes without numbers to followers.
    pub fates: bool,
    /// If true, the state may become full, so no worker may depend on its writes being admitted.
    pub may_fill_state: bool,
    /// If true, servers check their files every second, and repair themselves. Otherwise the
    /// operator deals with damage.
    pub repairs: bool,
    /// A testing technique that this world must not use.
    pub without: Option<Technique>,
}

impl Plan {
    /// Returns true if the world may use this technique.
    #[must_use]
    pub fn allows(&self, technique: Technique) -> bool {
        self.without != Some(technique)
    }
}

impl Default for Plan {
    fn default() -> Self {
        Self {
            servers: 3,
            level: LEVEL_NEWEST,
            clients: 5,
            seed: 1,
            snapshot_entries: 500,
            snapshot_bytes: 64 << 20,
            keep_entries: 100,
            heartbeat_ms: 100,
            election_timeout_ms_min: 300,
            election_timeout_ms_max: 600,
            sync_time: Duration::from_millis(1),
            round_trip: Duration::ZERO,
            kbit_per_s: 0,
            limits: Limits::new(),
            preferred: 0,
            real_disks: None,
            zookeeper: false,
            redis: false,
            hiccups: false,
            failing_leader: None,
            sets: false,
            moments: false,
            fates: false,
            may_fill_state: false,
            repairs: false,
            without: None,
        }
    }
}
