//! Samples of how far a server's entries have got.

use super::{MS, Server, Time};

/// The time between two samples of a running server: of its log, its readiness and its alarms.
pub const SAMPLE_INTERVAL: Time = 200 * MS;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Replication {
    pub at: Time,
    /// Raft's term.
    pub term: u64,
    pub last: u64,
    pub committed: u64,
    /// Also true while the leader refuses requests.
    pub is_raft_leader: bool,
    /// A majority of the voters take longer than an election timeout for a sync.
    pub disks_hang: bool,
    /// The followers of this leader that are ready, have a working disk, and need no snapshot.
    pub healthy: Vec<Follower>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Follower {
    pub id: Server,
    /// The last entry that the follower has acknowledged.
    pub synced: u64,
}
