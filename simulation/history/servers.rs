//! The servers' history: applied entries, leaders, votes and log contents.

use std::collections::BTreeMap;

use ringfence_core::KeyVersion;

use super::{Mode, Server, Time, Version};

/// The effects of one log entry on the state, as reported by the first replica that applied it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Entry {
    /// The changes, in order; claims are keys too.
    pub changes: Vec<Version>,
    /// The written keys as the state stores them. Empty unless a replica reported the entry.
    pub versions: Vec<KeyVersion>,
    /// Revisions that a reply named, but that may have no change of their own, such as the target
    /// of a jump.
    pub advanced: Vec<u64>,
    /// Sessions that expired.
    pub expired: Vec<u64>,
    /// Sessions that were opened, with their TTLs in milliseconds.
    pub opened: Vec<(u64, u64)>,
    /// Sessions that this entry opened, or whose retried opening it answered, and that are alive
    /// afterwards. Each comes with its TTL. A late retry can reopen a closed session.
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
    /// Semaphores whose permits were set, each with the new number. With 0, the number that the
    /// claims state applies again.
    pub permits: Vec<(String, u32)>,
    /// The new revisions of the access rules, each with the keyspace's revision at that point.
    pub rules: Vec<(u64, u64)>,
    /// Sessions that were attached to a connection: session, connection, and the keyspace's
    /// revision at that point.
    pub attached: Vec<(u64, u64, u64)>,
    /// The feature level that one of the entry's requests needs, if that is above the cluster's.
    pub needed: Option<u32>,
    /// The cluster's new feature level, if the entry raised it.
    pub level: Option<u32>,
    /// The state's clock after the entry, in milliseconds. `None` unless a replica reported the
    /// entry.
    pub clock_ms: Option<u64>,
    /// The leader's timestamp on the entry, in milliseconds; 0 if it has none, or if no replica
    /// reported it.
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
    /// One line for each difference, in terms of keys, sessions and locks. Empty if the hashes
    /// differ, although the states would give equal snapshots.
    pub what: Vec<String>,
}

/// A warning that a server logged, once or repeatedly.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Complaint {
    pub server: Server,
    pub first: Time,
    pub last: Time,
    /// The number of occurrences. Warnings that differ only in their numbers count as the same.
    pub times: u64,
    /// The text of the first occurrence, and the component that logged it.
    pub what: String,
}

/// A server exit that nobody requested.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub at: Time,
    pub server: Server,
    /// The error that the server reported.
    pub why: String,
    /// The exit is allowed, because the server's disk had failed, was full or was corrupt.
    pub excused: bool,
}

/// A record that a replica applied an entry, or jumped to an index by installing a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Applied {
    pub server: Server,
    /// Counts the server's starts, from 1.
    pub life: u32,
    pub at: Time,
    pub index: u64,
    /// The state's running hash at this index.
    pub hash: u64,
    /// The state's revision at this index.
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
    /// The index of the last entry that the server had applied.
    pub index: u64,
    /// The state's running hash at that index.
    pub hash: u64,
    /// The state's revision at that index.
    pub revision: u64,
}

/// The newest feature level that a server supports, recorded each time that it starts.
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
    /// The longest total delay from slow links, message faults, syncs and slow applies.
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
    /// The leadership (term and candidate) that the server voted for last, or 0.
    pub vote: u64,
}

/// A vote, recorded just before the server sends it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Voted {
    pub server: Server,
    /// The leadership, as [`term`](super::term) encodes it.
    pub term: u64,
    pub at: Time,
}
