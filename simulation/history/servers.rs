//! The servers' history: applied entries, leaders, votes and log contents.

use std::collections::BTreeMap;

use ringfence_core::KeyVersion;

use super::{Mode, Server, Time, Version};

/// The effects of one log entry on the state, as reported by the first replica that applied it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Entry {
    /// The changes, in order; claims are keys too.
    pub changes: Vec<Version>,
    /// The keys among them that were written, as the state keeps them, where a replica tells it.
    pub versions: Vec<KeyVersion>,
    /// Revisions that were made without a change, or were there already.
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
    /// The feature level that a request in it needs, where that is above the cluster's.
    pub needed: Option<u32>,
    /// The feature level that the cluster has from here on, where it was raised.
    pub level: Option<u32>,
    /// The state's clock after it, in milliseconds, where a replica tells it.
    pub clock_ms: Option<u64>,
    /// The leader's stamp on it, in milliseconds; 0 if it has none, or no replica tells it.
    pub stamp_ms: u64,
}

/// A difference between the states of two servers after the same entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// The time of detection: as soon as the second server reached the entry.
    pub at: Time,
    /// Index of the entry.
    pub index: u64,
    /// The second.
    pub server: Server,
    /// The first.
    pub other: Server,
    /// One line for each difference, in the service's terms. Empty if the hashes differ but nothing
    /// that a snapshot would contain does.
    pub what: Vec<String>,
}

/// Something that a server warned of, once or again and again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Complaint {
    /// The server that logged the warning.
    pub server: Server,
    /// The first time.
    pub first: Time,
    /// The last time.
    pub last: Time,
    /// The number of occurrences, which may differ in the numbers that they contain.
    pub times: u64,
    /// The text of the first occurrence, and the component that logged it.
    pub what: String,
}

/// A server exit that nobody requested.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// When.
    pub at: Time,
    /// The server that exited.
    pub server: Server,
    /// Its own error.
    pub why: String,
    /// The exit is allowed, because the server's disk had failed, was full or was corrupt.
    pub excused: bool,
}

/// A record that a replica applied an entry, or jumped to an index by installing a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Applied {
    /// The replica's server.
    pub server: Server,
    /// Which of its lives, from 1: each start is a new one.
    pub life: u32,
    /// When.
    pub at: Time,
    /// Index of the entry.
    pub index: u64,
    /// The state's running hash after it.
    pub hash: u64,
    /// The state's revision after it.
    pub revision: u64,
    /// It came with a snapshot.
    pub installed: bool,
}

/// A server's report of its own state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Account {
    /// The time at which the report arrived.
    pub at: Time,
    /// The reporting server.
    pub server: Server,
    /// Index of the entry that it had applied last.
    pub index: u64,
    /// The state's running hash after it.
    pub hash: u64,
    /// The state's revision after it.
    pub revision: u64,
}

/// The newest feature level that a server understands from a start on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Level {
    /// When it started.
    pub at: Time,
    /// The server.
    pub server: Server,
    /// The level.
    pub level: u32,
}

/// An observation of a server as leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Led {
    /// The leader.
    pub server: Server,
    /// In which term, as [`term`](super::term) counts them.
    pub term: u64,
    /// From when.
    pub from: Time,
    /// Until when it was seen.
    pub until: Time,
}

/// How messages come through between servers, from a moment on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Weather {
    /// From when on.
    pub at: Time,
    /// By how much one may be late, by links, by messages' fates and by syncs together.
    pub late: Time,
    /// Some, or their answers, get lost.
    pub lossy: bool,
}

/// The voters from a log entry on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Voters {
    /// Index of the entry.
    pub index: u64,
    /// The voters: one group, or two while they are being changed.
    pub groups: Vec<Vec<Server>>,
}

/// A server's log at a moment, as it was on its disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Log {
    /// The server.
    pub server: Server,
    /// When.
    pub at: Time,
    /// Term and content's hash of each entry, by index.
    pub entries: BTreeMap<u64, (u64, u64)>,
    /// Index up to which it is known as committed there.
    pub committed: u64,
    /// The leadership that it voted for last; 0: for none.
    pub vote: u64,
}

/// A vote for a leadership that a server was about to send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Voted {
    /// The voter.
    pub server: Server,
    /// Which, as [`term`](super::term) counts them.
    pub term: u64,
    /// When.
    pub at: Time,
}
