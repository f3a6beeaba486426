//! What happened in a world, for the checkers: what clients asked and were answered, what watchers saw, what replicas applied, who led,
//! what stood in the logs, and which faults there were.
//!
//! All moments are true time: nanoseconds since the world began, whatever the nodes' own clocks say. Nothing in here knows
//! madsim, so that a checker is tested with histories written by hand.

use std::collections::{BTreeMap, BTreeSet};

mod clients;
mod conditions;
pub mod looks;
pub mod patterns;
pub mod recorder;
mod servers;
pub mod zookeeper;

pub use clients::*;
pub use conditions::{Changed, Condition, Machine};
pub use looks::Look;
pub use recorder::{OpenCall, OpenWatch, Recorder};
pub use servers::*;

/// Nanoseconds of true time since the world began.
pub type Time = u64;
/// A server's id.
pub type Server = u64;
/// A leadership as one number that grows: raft's term, and whom it elected. openraft's votes are ordered by both, so that a term may elect a
/// second time, with a greater node; what Raft promises of a term is promised of this.
#[must_use]
pub fn term(raft: u64, elected: Server) -> u64 {
    raft << 8 | elected & 0xff
}

/// A leadership in words.
#[must_use]
pub fn say_term(term: u64) -> String {
    format!("{}-{}", term >> 8, term & 0xff)
}

/// A client's number, from 1.
pub type ClientId = u32;

/// A fault that was done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// When.
    pub at: Time,
    /// Its kind, such as `kill`.
    pub kind: &'static str,
    /// In words.
    pub what: String,
    /// It changed something: a kill of a dead server doesn't.
    pub effective: bool,
}

/// One of each operation after the faults were over, with what had to work.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Liveness {
    /// What was tried.
    pub what: String,
    /// When it could work: all faults healed but those that leave a majority core.
    pub from: Time,
    /// When it was done, if it was within the bound.
    pub done: Option<Time>,
    /// The last error.
    pub last: String,
}

/// All that happened in a world.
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
    /// The observations of processes that use the patterns, in order of time.
    pub patterns: Vec<patterns::Noted>,
    /// The connections of ZooKeeper clients, in the order in which they began.
    pub zookeeper: Vec<zookeeper::Connection>,
    /// The log as it was applied.
    pub entries: BTreeMap<u64, Entry>,
    /// In order of time.
    pub applied: Vec<Applied>,
    /// Where no replica tells what it applies: indexes of entries, and a moment by which each had surely been applied somewhere.
    pub known: Vec<(u64, Time)>,
    /// In order of time.
    pub accounts: Vec<Account>,
    /// In order of time.
    pub differences: Vec<Difference>,
    /// In order of time.
    pub failures: Vec<Failure>,
    /// What servers warned of.
    pub complaints: Vec<Complaint>,
    /// In order of their begin.
    pub leaders: Vec<Led>,
    /// In order of time.
    pub logs: Vec<Log>,
    /// In order of time.
    pub votes: Vec<Voted>,
    /// Servers that lost their disks and come back with empty ones, in order of time.
    pub lost_disks: Vec<(Server, Time)>,
    /// What servers understand from their starts on, in order of time.
    pub levels: Vec<Level>,
    /// In order of their indexes. Empty: the voters aren't known, and nobody counts quorums.
    pub voters: Vec<Voters>,
    /// In order of time.
    pub faults: Vec<Fault>,
    /// In which condition machines and links were, in order of time. A server is down until it is said to be up.
    pub conditions: Vec<Changed>,
    /// How messages come through between servers, in order of time. Before the first: well.
    pub weather: Vec<Weather>,
    /// What had to work at the end.
    pub liveness: Vec<Liveness>,
    /// The keyspace at the end, claims included, read linearizably.
    pub last: Vec<Seen>,
    /// The revision at which that was read; 0: after everything.
    pub last_revision: u64,
    /// Clocks' rates were all within the drift allowance.
    pub clocks_within_allowance: bool,
    /// The greatest difference that a clock's rate had from true time, in parts per million.
    pub drift_ppm_max: u64,
    /// Parts of the public API that clients used, as [`Api`](crate::report::api::Api) numbers them; none where nobody looks.
    pub used: BTreeSet<u16>,
    /// When the world ended.
    pub end: Time,
}
