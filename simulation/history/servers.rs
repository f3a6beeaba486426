//! The servers' history: applied entries, leaders, votes and log contents.

use std::collections::BTreeMap;

use ringfence_core::KeyVersion;

use super::{Mode, Server, Time, Version};

/// The effects of one log entry on the state, as reported by the first replica that applied it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Entry {
    /// The changes, in order; claims are keys too.
    pub changes: Vec<Version>,
    /// The written keys as the state stores them, if a replica reports the entry.
    pub versions: Vec<KeyVersion>,
    /// Revisions that were made without a change, or that existed already.
    pub advanced: Vec<u64>,
    /// Sessions that expired.
    pub expired: Vec<u64>,
    /// Sessions that were opened, with their TTLs in milliseconds.
    pub opened: Vec<(u64, u64)>,
    /// Sessions whose opening this entry answered, for the first time or again, and that are alive
    /// after it. A late request reopens a closed session.
    pub alive: Vec<(u64, u64)>,
    /// Claims that became owners: name, session, token.
    pub granted: Vec<(String, u64, u64)>,
    /// Claims that ended: name, session, token.
    pub ended: Vec<(String, u64, u64)>,
    /// Claims as reported to their callers: name, session, token, mode. A repeated claim appears in
    /// several entries. Without this list, checkers take a claim's mode from the calls, where those
    /// state it.
    pub claimed: Vec<(String, u64, u64, Mode)>,
    /// Sessions that were renewed. If no entry has any, the checkers don't check for late expiry.
    pub renewed: Vec<u64>,
    /// Sessions that were closed. Those that expired aren't among them.
    pub closed: Vec<u64>,
    /// Semaphores whose permits were set, with the number; 0: their claims determine it again.
    pub permits: Vec<(String, u32)>,
    /// Revisions of the rules, each with the keyspace's revision when it was made.
    pub rules: Vec<(u64, u64)>,
    /// Sessions that were handed over to a connection, with the keyspace's revision then.
    pub attached: Vec<(u64, u64, u64)>,
    /// The feature level that one of its requests needs, if that is above the cluster's.
    pub needed: Option<u32>,
    /// The cluster's new feature level, if the entry raised it.
    pub level: Option<u32>,
    /// The state's clock after it, in milliseconds, if a replica reports the entry.
    pub clock_ms: Option<u64>,
    /// The leader's stamp on it, in milliseconds; 0 if it has none or no replica reports it.
    pub stamp_ms: u64,
}

/// A difference between the states of two servers after the same entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// The time of detection: as soon as the second server reached the entry.
    pub at: Time,
    pub index: u64,
    /// The server that reached the entry second.
    pub server: Server,
    /// The server that reached it first.
    pub other: Server,
    /// One line for each difference, in the service's terms. Empty if the hashes differ but nothing
    /// that a snapshot would contain does.
    pub what: Vec<String>,
}

/// A warning that a server logged, once or repeatedly.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Complaint {
    pub server: Server,
    pub first: Time,
    pub last: Time,
    /// The number of occurrences, which may differ in the numbers that they contain.
    pub times: u64,
    /// The text of the first occurrence, and the component that logged it.
    pub what: String,
}

/// A server exit that nobody requested.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub at: Time,
    pub server: Server,
    /// The error that it reported.
    pub why: String,
    /// The exit is allowed, because the server's disk had failed, was full or was corrupt.
    pub excused: bool,
}

/// A record that a replica applied an entry, or jumped to an index by installing a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Applied {
    pub server: Server,
    /// The number of the server's start, from 1.
    pub life: u32,
    pub at: Time,
    pub index: u64,
    /// The state's running hash after it.
    pub hash: u64,
    /// The state's revision after it.
    pub revision: u64,
    /// True if the replica installed a snapshot.
    pub installed: bool,
}

/// A server's report of its own state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Account {
    /// The time at which the report arrived.
    pub at: Time,
    pub server: Server,
    /// Index of the entry that it had applied last.
    pub index: u64,
    /// The state's running hash after it.
    pub hash: u64,
    /// The state's revision after it.
    pub revision: u64,
}

/// The newest feature level that a server supports from a start on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Level {
    pub at: Time,
    pub server: Server,
    pub level: u32,
}

/// An observation of a server as leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Led {
    pub server: Server,
    /// The term, as [`term`](super::term) encodes it.
    pub term: u64,
    pub from: Time,
    /// The time of the last observation.
    pub until: Time,
}

/// The delay and loss of messages between servers, from a time on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Weather {
    pub at: Time,
    /// The longest delay that links, message faults and syncs add together.
    pub late: Time,
    /// True if some messages or answers get lost.
    pub lossy: bool,
}

/// The voters from a log entry on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Voters {
    pub index: u64,
    /// The voters: one group, or two while they are being changed.
    pub groups: Vec<Vec<Server>>,
}

/// A sample of a server's log on disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Log {
    pub server: Server,
    pub at: Time,
    /// The term and content hash of each entry, by index.
    pub entries: BTreeMap<u64, (u64, u64)>,
    /// The highest index that the server knows to be committed.
    pub committed: u64,
    /// The leadership that it voted for last, or 0.
    pub vote: u64,
}

/// A vote for a leadership that a server was about to send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Voted {
    pub server: Server,
    /// The leadership, as [`term`](super::term) encodes it.
    pub term: u64,
    pub at: Time,
}
