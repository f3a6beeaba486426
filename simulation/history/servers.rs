//! The servers' history: applied entries, leaders, votes and log contents.

use std::collections::BTreeMap;

use ringfence_core::KeyVersion;

use super::{Mode, Server, Time, Version};

/// The effects of one log entry on the state, as reported by the first replica that applied it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Entry {
    /// The key changes, in order. Claims are stored as keys, so their changes are included.
    pub changes: Vec<Version>,
    /// The written keys as the state stores them. Empty unless a replica reported the entry.
    pub versions: Vec<KeyVersion>,
    /// Revisions that appeared in a reply but may not have changed any key, such as the revision
    /// that an `Advance` jumps to.
    pub advanced: Vec<u64>,
    pub expired: Vec<u64>,
    /// Sessions that were opened, with their TTLs in milliseconds.
    pub opened: Vec<(u64, u64)>,
    /// Sessions for which this entry had an open request (a first attempt or a retry), and which
    /// are alive after the entry. Each is paired with its TTL. A late retry can reopen a closed
    /// session.
    pub alive: Vec<(u64, u64)>,
    /// Claims that became owners: name, session, token.
    pub granted: Vec<(String, u64, u64)>,
    /// Claims that ended: name, session, token.
    pub ended: Vec<(String, u64, u64)>,
    /// Claims as reported to their callers: name, session, token, mode. A claim that is requested
    /// again appears in several entries. If this list is empty, checkers take a claim's mode from
    /// the calls that specify it.
    pub claimed: Vec<(String, u64, u64, Mode)>,
    /// Sessions that were renewed. If this list is empty in every entry, the checkers don't check
    /// for late expiry.
    pub renewed: Vec<u64>,
    /// Sessions that were closed explicitly. Expired sessions aren't included.
    pub closed: Vec<u64>,
    /// Semaphores whose permits were set, each with the new number. 0 clears the setting, so that
    /// the number given in each claim applies again.
    pub permits: Vec<(String, u32)>,
    /// The new revisions of the access rules, each with the keyspace's revision at that point.
    pub rules: Vec<(u64, u64)>,
    /// Sessions that were attached to a connection: session, connection, and the keyspace's
    /// revision at that point.
    pub attached: Vec<(u64, u64, u64)>,
    /// The feature level that one of the entry's requests needs, if that level is higher than the
    /// cluster's feature level.
    pub needed: Option<u32>,
    /// The cluster's new feature level, if the entry raised it.
    pub level: Option<u32>,
    /// The state's clock after the entry, in milliseconds. `None` unless a replica reported the
    /// entry.
    pub clock_ms: Option<u64>,
    /// The sessions that the entry opened, renewed or attached, each with the time that the state
    /// gives it, in milliseconds.
    pub remaining_ms: Vec<(u64, u64)>,
    /// The next time on the state's clock at which a session or a key expires.
    pub next_deadline_ms: Option<u64>,
    /// The leader's timestamp on the entry, in milliseconds. 0 if the entry has no timestamp, or if
    /// no replica reported the entry.
    pub stamp_ms: u64,
}

/// A difference between the states of two servers after the same entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// The time at which the difference was detected, which is when the second server reached the
    /// entry.
    pub at: Time,
    pub index: u64,
    /// The server that reached the entry second.
    pub server: Server,
    /// The server that reached it first.
    pub other: Server,
    /// One line for each difference, in terms of keys, sessions and locks. Empty if only the hashes
    /// differ, while snapshots of the two states would be equal.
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
    /// True if the exit is allowed, because the server's disk had failed, was full or was corrupt.
    pub excused: bool,
}

/// A record that a replica applied an entry, or jumped to an index by installing a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Applied {
    pub server: Server,
    /// How many times the server has been started so far. 1 for the first start.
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

/// A period during which a server was observed to be the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Led {
    pub server: Server,
    /// The term, as [`term`](super::term) encodes it.
    pub term: u64,
    pub from: Time,
    /// The time of the last observation.
    pub until: Time,
}

/// The delay and loss of messages between servers, valid from the time `at` until the next record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Weather {
    pub at: Time,
    /// The longest delay that faults can add in total, summed over slow links, delayed messages,
    /// slow syncs and slow applies.
    pub late: Time,
    /// True if some messages or answers get lost.
    pub lossy: bool,
}

/// The voters that are in effect starting at a log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Voters {
    pub index: u64,
    /// The voters: one group, or two groups during a membership change.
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
