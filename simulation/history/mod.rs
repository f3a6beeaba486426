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
    /// Its kind, such as `kill`.
    pub kind: &'static str,
    /// Its description.
    pub what: String,
    /// False if it changed nothing, such as a kill of a dead server.
    pub effective: bool,
}

/// An operation that had to succeed after the faults ended. The run tries one of each kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Liveness {
    /// The operation attempted.
    pub what: String,
    /// The time from which it had to work, because a majority was repaired.
    pub from: Time,
    /// The time of its success, if that was within the bound.
    pub done: Option<Time>,
    /// The last error.
    pub last: String,
}

/// The record of one world.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// In order of their ends.
    pub calls: Vec<Call>,
    /// In order of time.
    pub beliefs: Vec<Belief>,
    /// In order of acknowledgement.
    pub renewals: Vec<Renewed>,
    /// In order of their creation.
    pub watches: Vec<Watch>,
    /// In order of time.
    pub observed: Vec<Observed>,
    /// In order of their ends.
    pub waits: Vec<Wait>,
    /// In order of time.
    pub lost_answers: Vec<LostAnswer>,
    /// In order of time.
    pub restores: Vec<Restore>,
    /// The times at which faults of clients' messages or connections began (true) and ended.
    pub client_trouble: Vec<(Time, bool)>,
    /// The observations of processes that use the patterns, in order of time.
    pub patterns: Vec<patterns::Noted>,
    /// The connections of ZooKeeper clients, in the order in which they began.
    pub zookeeper: Vec<zookeeper::Connection>,
    pub redis: redis::Redis,
    pub coordination: coordination::Coordination,
    /// The log as it was applied.
    pub entries: BTreeMap<u64, Entry>,
    /// In order of time.
    pub applied: Vec<Applied>,
    /// Indexes of entries, each with a time by which some replica had certainly applied it. Used
    /// where no replica reports the entries that it applies.
    pub known: Vec<(u64, Time)>,
    /// In order of time.
    pub accounts: Vec<Account>,
    /// In order of time.
    pub differences: Vec<Difference>,
    /// In order of time.
    pub failures: Vec<Failure>,
    /// The servers' readiness and alarms, in order of time.
    pub health: Vec<Health>,
    /// A disk has lied, a member has applied an entry wrongly, or the cluster was restored. Only
    /// the checkers `agreement` and `progress` apply then.
    pub is_beyond_assumptions: bool,
    /// The servers' warnings.
    pub complaints: Vec<Complaint>,
    /// In order of their starts.
    pub leaders: Vec<Led>,
    /// In order of time.
    pub logs: Vec<Log>,
    /// In order of time.
    pub votes: Vec<Voted>,
    /// Servers that lost their disks and come back with empty ones, in order of time.
    pub lost_disks: Vec<(Server, Time)>,
    /// The feature level that each server supports from each start on, in order of time.
    pub levels: Vec<Level>,
    /// In order of their indexes. If it is empty, the checkers don't count quorums.
    pub voters: Vec<Voters>,
    /// In order of time.
    pub faults: Vec<Fault>,
    /// The conditions of machines and links, in order of time. A server counts as down until it is
    /// recorded as up.
    pub conditions: Vec<Changed>,
    /// The delays and losses between servers, in order of time. There are none before the first.
    pub weather: Vec<Weather>,
    /// The operations that had to succeed at the end.
    pub liveness: Vec<Liveness>,
    /// The keyspace at the end, claims included, read linearizably.
    pub last: Vec<Seen>,
    /// The revision of that read; 0 stands for the end of the log.
    pub last_revision: u64,
    /// Clocks' rates were all within the drift allowance.
    pub clocks_within_allowance: bool,
    /// The greatest difference that a clock's rate had from true time, in parts per million.
    pub drift_ppm_max: u64,
    /// Parts of the public API that clients used, as [`Api`](crate::report::api::Api) numbers them.
    /// Empty if the run doesn't track them.
    pub used: BTreeSet<u16>,
    /// The time at which the world ended.
    pub end: Time,
}
