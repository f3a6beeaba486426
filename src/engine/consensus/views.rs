//! How the cluster looks from this node.

use std::collections::BTreeMap;

use ringfence_core::{Refusal, Reply};

use crate::Alarm;

/// What a member says of itself once the cluster has removed it.
pub const REMOVED: &str = "this member was removed from its cluster: stop it, and take it out of clients' endpoints";

/// A member of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    /// Its node id.
    pub id: u64,
    /// `host:port` for clients.
    pub client_address: String,
    /// `host:port` for members.
    pub peer_address: String,
    /// It votes; otherwise it is a learner, which only receives the log.
    pub voter: bool,
}

/// The leader, as far as this node knows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// Raft's term.
    pub term: u64,
    /// The leader's node id, if requests can go there. A leader doesn't count once it has been
    /// silent, or without a majority, for the longest election timeout.
    pub leader: Option<u64>,
    /// This node leads, and a quorum has confirmed that by electing it.
    pub is_me: bool,
    /// This node has no leader, and no election is about to give it one. Requests should fail at
    /// once, so that clients try another member.
    pub cut_off: bool,
}

/// Figures about this node's part in raft. Indexes are 0 where there is nothing yet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeStatus {
    /// This node's id.
    pub id: u64,
    /// Raft's term.
    pub term: u64,
    /// As [`Leadership::leader`].
    pub leader: Option<u64>,
    /// Index of the last log entry on disk.
    pub last_log: u64,
    /// Index of the last entry known to be committed.
    pub committed: u64,
    /// Index of the last entry that was applied.
    pub applied: u64,
    /// Index of the last entry that was purged from the log.
    pub purged: u64,
    /// Index of the last entry that the newest snapshot covers.
    pub snapshot: u64,
    /// Bytes on disk, of log and snapshots.
    pub disk_bytes: u64,
    /// Bytes free on the disk, for this node's user.
    pub disk_free_bytes: u64,
    /// There is less room on the disk than the reserve: nothing more is taken, and this node
    /// doesn't lead.
    pub disk_full: bool,
    /// The disk stalls, or did a moment ago: this node doesn't stand for election.
    pub disk_stalled: bool,
    /// Why this node doesn't take part yet, in a sentence: the cluster isn't founded, or the node
    /// lost its disk and is sent everything first.
    pub waits_for: Option<String>,
    /// On the leader: how many entries of its log each other member lacks, by node id.
    pub lags: BTreeMap<u64, u64>,
    /// The conditions that need an operator, the gravest first.
    pub alarms: Vec<Alarm>,
    /// The cluster has removed this node.
    pub removed: bool,
    /// The members to which this node's calls keep failing.
    pub unreached: Vec<u64>,
}

/// An entry that was applied on this node after a quorum had it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposed {
    /// Its index in the log.
    pub index: u64,
    /// The term in which it was proposed.
    pub term: u64,
    /// One for each request of the entry, in order.
    pub replies: Vec<Result<Reply, Refusal>>,
    /// How many callers it unblocks, also those of earlier entries; see
    /// [`ringfence_core::Outcome::unblocked_callers`].
    pub unblocked: usize,
}

/// A change of the members, or of who leads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Admin {
    /// Adds a member that receives the log and doesn't vote.
    AddLearner(Member),
    /// Makes a learner a voter.
    Promote {
        /// The learner.
        id: u64,
        /// Even if it lags.
        force: bool,
    },
    /// Takes a member out.
    Remove {
        /// The member.
        id: u64,
        /// Even if the voters left are no majority of themselves, as far as they answer.
        force: bool,
    },
    /// Hands leadership to a voter.
    TransferLeader {
        /// The voter; 0: whoever is best up to date.
        id: u64,
    },
}

/// A change that is done.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AdminDone {
    /// After a transfer of leadership: who leads, as the member that led before learned it. `None`
    /// after every other change, and from a member of an earlier version.
    pub leader: Option<u64>,
}
