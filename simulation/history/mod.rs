//! The record of a world, for the checkers: clients' requests and answers, watch events, applied
//! entries, leaders, log contents and faults.
//!
//! All times are true time: nanoseconds since the world began, regardless of the nodes' own clocks.
//! This module doesn't depend on madsim, so tests can give a checker handwritten histories.

use std::collections::{BTreeMap, BTreeSet};

mod clients;
mod conditions;
pub mod coordination;
mod health;
mod ids;
mod items;
pub mod looks;
mod open_waits;
pub mod patterns;
pub mod recorder;
pub mod redis;
mod restores;
mod servers;
mod waits;
mod watches;
pub mod zookeeper;

pub use clients::*;
pub use conditions::{Changed, Condition, Machine};
pub use health::Health;
pub use ids::{ClientId, Server, Time, say_term, term};
pub use items::Recorded;
pub use looks::Look;
pub use open_waits::OpenWait;
pub use recorder::{OpenCall, OpenWatch, Recorder};
pub use restores::{Restore, Tokens};
pub use servers::*;
pub use waits::{Awaited, LostAnswer, Wait};
pub use watches::{Observed, Told, Version, Wants, Watch};

/// An injected fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    pub at: Time,
    /// The fault's kind, such as `kill`.
    pub kind: &'static str,
    /// The fault's description.
    pub what: String,
    /// False if the fault changed nothing, such as a kill of a server that was down.
    pub effective: bool,
}

/// An operation that had to succeed after the faults ended. The run tries one of each kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Liveness {
    /// The operation attempted.
    pub what: String,
    /// The time at which a majority was repaired, from which the operation had to work.
    pub from: Time,
    /// The time at which the operation succeeded, if that was within the bound.
    pub done: Option<Time>,
    /// The last error.
    pub last: String,
}

/// The record of one world.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// The clients' calls, in order of their ends.
    pub calls: Vec<Call>,
    /// The moments at which clients found that they owned a lock, in order of time.
    pub beliefs: Vec<Belief>,
    /// The acknowledged renewals of sessions, in order of acknowledgement.
    pub renewals: Vec<Renewed>,
    /// The watches, in order of their creation.
    pub watches: Vec<Watch>,
    /// The leaders that observers of elections saw, in order of time.
    pub observed: Vec<Observed>,
    /// The callers' waits for grants and leaders, in order of their ends.
    pub waits: Vec<Wait>,
    /// The unanswered attempts of numbered puts, in order of time.
    pub lost_answers: Vec<LostAnswer>,
    /// The restores from backups, in order of time.
    pub restores: Vec<Restore>,
    /// The times at which faults of clients' messages or connections began (true) or ended (false).
    pub client_trouble: Vec<(Time, bool)>,
    /// The observations of processes that use the patterns, in order of time.
    pub patterns: Vec<patterns::Noted>,
    /// The connections of ZooKeeper clients, in the order in which they began.
    pub zookeeper: Vec<zookeeper::Connection>,
    pub redis: redis::Redis,
    pub coordination: coordination::Coordination,
    /// The effects of each applied log entry, by index.
    pub entries: BTreeMap<u64, Entry>,
    /// Each replica's applied entries and installed snapshots, in order of time.
    pub applied: Vec<Applied>,
    /// Indexes of entries, each with a time by which some replica had certainly applied it. Used
    /// where no replica reports the entries that it applies.
    pub known: Vec<(u64, Time)>,
    /// The servers' reports of their own state, in order of time.
    pub accounts: Vec<Account>,
    /// The differences between replicas, in order of time.
    pub differences: Vec<Difference>,
    /// The servers' unrequested exits, in order of time.
    pub failures: Vec<Failure>,
    /// The servers' readiness and alarms, in order of time.
    pub health: Vec<Health>,
    /// True if a disk was rolled back, a member has applied an entry wrongly, or the cluster was
    /// restored. Only the checkers `agreement` and `progress` apply then.
    pub is_beyond_assumptions: bool,
    /// The servers' warnings.
    pub complaints: Vec<Complaint>,
    /// The observed leaderships, in order of their starts.
    pub leaders: Vec<Led>,
    /// The samples of the logs on disk, in order of time.
    pub logs: Vec<Log>,
    /// The votes that servers sent, in order of time.
    pub votes: Vec<Voted>,
    /// Servers that lost their disks and come back with empty ones, in order of time.
    pub lost_disks: Vec<(Server, Time)>,
    /// The feature level that each server supports from each start on, in order of time.
    pub levels: Vec<Level>,
    /// The sets of voters, in order of their log indexes. If the list is empty, the checkers don't
    /// count quorums.
    pub voters: Vec<Voters>,
    /// The injected faults, in order of time.
    pub faults: Vec<Fault>,
    /// The conditions of machines and links, in order of time. A server counts as down until it is
    /// recorded as up.
    pub conditions: Vec<Changed>,
    /// The changes of delay and loss between servers, in order of time. The network is healthy
    /// until the first change.
    pub weather: Vec<Weather>,
    /// The operations that had to succeed at the end.
    pub liveness: Vec<Liveness>,
    /// The keyspace at the end, claims included, read linearizably.
    pub last: Vec<Seen>,
    /// The revision of the final read; 0 stands for the end of the log.
    pub last_revision: u64,
    /// True if no clock drifted by more than the allowance.
    pub clocks_within_allowance: bool,
    /// The greatest drift of any clock from true time, in parts per million.
    pub drift_ppm_max: u64,
    /// Parts of the public API that clients used, as [`Api`](crate::report::api::Api) numbers them.
    /// Empty if the run doesn't track them.
    pub used: BTreeSet<u16>,
    /// The time at which the world ended.
    pub end: Time,
}
