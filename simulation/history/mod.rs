//! The record of a world, for the checkers: clients' requests and answers, watch events, applied
//! entries, leaders, log contents and faults.
//!
//! All times are true time: nanoseconds since the world began, regardless of the nodes' own clocks.
//! This module doesn't depend on madsim, so tests can give a checker handwritten histories.

use std::collections::{BTreeMap, BTreeSet};

pub mod access;
mod clients;
mod conditions;
pub mod coordination;
mod health;
pub mod holds;
mod ids;
pub mod looks;
mod margins;
mod open_waits;
pub mod patterns;
pub mod recorder;
pub mod redis;
mod replication;
mod restores;
pub mod retries;
mod servers;
pub mod tries;
mod waits;
mod watches;
pub mod zookeeper;

pub use clients::*;
pub use conditions::{Changed, Condition, Machine};
pub use health::Health;
pub(crate) use ids::text;
pub use ids::{ClientId, MS, SECOND, Server, Time, say_term, term};
pub use looks::Look;
pub use margins::{Decision, Stamp, Trust};
pub use open_waits::OpenWait;
pub use recorder::{OpenCall, OpenWatch, Recorded, Recorder};
pub use replication::{Follower, Replication, SAMPLE_INTERVAL};
pub use restores::{Restore, Tokens};
pub use servers::*;
pub use waits::{Awaited, LostAnswer, Wait};
pub use watches::{Observed, Told, Version, Wants, Watch};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    pub at: Time,
    /// The fault's kind, such as `kill`.
    pub kind: &'static str,
    /// A sentence for the reports.
    pub what: String,
    /// False if the fault changed nothing, such as a kill of a server that was down.
    pub effective: bool,
}

/// A step of a scenario's story, which the time line shows beside a machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caption {
    pub at: Time,
    pub machine: Machine,
    pub text: String,
}

/// An operation that had to succeed after the faults ended. The run tries one operation of each
/// kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Liveness {
    pub what: String,
    /// The time at which a majority of the servers was repaired. The operation's time limit counts
    /// from then.
    pub from: Time,
    /// The time at which the operation succeeded, or `None` if it didn't succeed within the time
    /// limit.
    pub done: Option<Time>,
    /// The last error.
    pub last: String,
}

/// The record of one world.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// The clients' calls, sorted by end time.
    pub calls: Vec<Call>,
    /// The moments at which clients found that they owned a lock, in order of time.
    pub beliefs: Vec<Belief>,
    /// The acknowledged renewals of sessions, in order of acknowledgement.
    pub renewals: Vec<Renewed>,
    /// The answers to raw renewals while their leases lasted: the time, the session, and whether it
    /// was alive.
    pub timely_renewals: Vec<(Time, u64, bool)>,
    pub tries: Vec<tries::Try>,
    pub visits: Vec<access::Visit>,
    /// The leases that holders trusted, in order of time.
    pub trusts: Vec<Trust>,
    /// The timestamps that leaders proposed, in order of time.
    pub stamps: Vec<Stamp>,
    /// The confirmations of reads, and a sample of the commits, in order of time.
    pub decisions: Vec<Decision>,
    /// No fault strikes before this time, so tighter bounds apply until then.
    pub calm_until: Time,
    /// The watches, in order of their creation.
    pub watches: Vec<Watch>,
    /// The leaders that observers of elections saw, in order of time.
    pub observed: Vec<Observed>,
    /// The periods in which callers waited to be notified of a grant or a new leader, sorted by end
    /// time.
    pub waits: Vec<Wait>,
    /// The unanswered attempts of numbered puts, in order of time.
    pub lost_answers: Vec<LostAnswer>,
    /// The attempts of the writes that a worker resends on purpose, sorted by start time.
    pub retries: Vec<retries::Attempt>,
    /// The news that holders got of their claims, in order of time.
    pub holds: Vec<holds::News>,
    /// The restores from backups, in order of time.
    pub restores: Vec<Restore>,
    /// The times at which faults in clients' messages or connections began or ended. The flag is
    /// true when they begin.
    pub client_trouble: Vec<(Time, bool)>,
    /// The observations recorded by processes that use the patterns, in order of time.
    pub patterns: Vec<patterns::Noted>,
    /// The connections of ZooKeeper clients, in the order in which they began.
    pub zookeeper: Vec<zookeeper::Connection>,
    /// True if the servers' `zookeeper_reads` is `linearizable`.
    pub zookeeper_reads_linearizably: bool,
    pub redis: redis::Redis,
    pub coordination: coordination::Coordination,
    /// The effects of each applied log entry, by index.
    pub entries: BTreeMap<u64, Entry>,
    /// The revisions up to which a history over its size limit was compacted, with their times.
    pub shortened: Vec<(Time, u64)>,
    /// Each replica's applied entries and installed snapshots, in order of time.
    pub applied: Vec<Applied>,
    /// Indexes of entries, each with a time by which that entry had certainly been applied on some
    /// replica. Used when replicas don't report what they apply, as with real processes.
    pub known: Vec<(u64, Time)>,
    /// The servers' reports of their own state, in order of time.
    pub accounts: Vec<Account>,
    /// The answers of the lock history.
    pub past_holds: Vec<Vec<looks::PastHold>>,
    /// The differences between replicas, in order of time.
    pub differences: Vec<Difference>,
    /// The server exits that nobody requested, in order of time.
    pub failures: Vec<Failure>,
    /// The servers' readiness and alarms, in order of time.
    pub health: Vec<Health>,
    /// True if a disk was rolled back, a member has applied an entry wrongly, or the cluster was
    /// restored. In that case, only the `agreement` and `progress` checkers run.
    pub is_beyond_assumptions: bool,
    /// The servers' warnings.
    pub complaints: Vec<Complaint>,
    /// The observed leaderships, sorted by start time.
    pub leaders: Vec<Led>,
    /// The samples of each server's replication, in order of time.
    pub replication: BTreeMap<Server, Vec<Replication>>,
    /// The periods in which each link between servers used all of its bandwidth.
    pub full_links: BTreeMap<(Server, Server), Vec<(Time, Time)>>,
    /// The servers' longest election timeout.
    pub election_timeout: Time,
    /// The samples of the logs on disk, in order of time.
    pub logs: Vec<Log>,
    /// The votes that servers sent, in order of time.
    pub votes: Vec<Voted>,
    /// The servers that lost their disks and returned with empty disks, in order of time.
    pub lost_disks: Vec<(Server, Time)>,
    /// The feature level that a server supported, recorded each time a server starts. In order of
    /// time.
    pub levels: Vec<Level>,
    /// The sets of voters, in order of their log indexes. If the list is empty, the checkers don't
    /// count quorums.
    pub voters: Vec<Voters>,
    /// The injected faults, in order of time.
    pub faults: Vec<Fault>,
    /// The steps of a scenario's story, in order of time.
    pub captions: Vec<Caption>,
    /// The client that opened or first renewed each session. Only the reports read it.
    pub session_clients: BTreeMap<u64, ClientId>,
    /// The conditions of machines and links, in order of time. A server counts as down until it is
    /// recorded as up.
    pub conditions: Vec<Changed>,
    /// The changes of delay and loss between servers, in order of time. The network is healthy
    /// until the first change.
    pub weather: Vec<Weather>,
    /// The operations that had to succeed at the end.
    pub liveness: Vec<Liveness>,
    /// All keys, including claims, as a linearizable read found them at the end of the run.
    pub last: Vec<Seen>,
    /// The revision of the final read. 0 means the last revision in the log.
    pub last_revision: u64,
    /// True if no clock drifted by more than the maximum that the guarantees allow.
    pub clocks_within_allowance: bool,
    /// The greatest drift of any clock from true time, in parts per million.
    pub drift_ppm_max: u64,
    /// The parts of the public API that clients used, each identified by its number in
    /// [`Api`](crate::report::api::Api). Empty if the run doesn't track API use.
    pub used: BTreeSet<u16>,
    /// The time at which the world ended.
    pub end: Time,
}
