//! Promises as they are given, so that a checker can compare each with its bound. A promise that
//! exceeds its bound does harm only by a rare accident.

use super::{Server, Time};

/// A lease, as its holder trusts it after an acknowledged renewal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Trust {
    pub session: u64,
    pub ttl_ms: u64,
    /// The time at which the holder sent the renewal.
    pub sent: Time,
    /// The time from then until the lease ends, by the holder's clock.
    pub length: Time,
}

/// The timestamp of an entry that a leader proposes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    pub server: Server,
    /// Raft's term.
    pub term: u64,
    pub at: Time,
    /// 0 in the entry with which a leader finds out whether it has regained its majority.
    pub clock_ms: u64,
}

/// A decision that needs a majority of the voters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    pub server: Server,
    pub at: Time,
    /// The entry that was committed, or the read index that was confirmed.
    pub index: u64,
    /// When the confirmation began; `None` for a commit.
    pub began: Option<Time>,
    /// The servers that can have agreed by then.
    pub supporters: Vec<Server>,
}
