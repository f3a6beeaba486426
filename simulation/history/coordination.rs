//! The history of three features: sets of locks, locks with a maximum hold time, and an election in
//! which all candidates have priorities.

use super::{ClientId, Time};

/// The records of lock sets, maximum hold times and priorities in one world. The individual claims
/// involved also appear in the history's calls and beliefs.
#[derive(Clone, Debug, Default)]
pub struct Coordination {
    /// The calls that acquire sets of locks, sorted by start time.
    pub sets: Vec<SetCall>,
    /// The locks taken with `max_hold`, in order of their grants.
    pub holds: Vec<LimitedHold>,
    /// The times at which candidates found that they were the leader, in order of time.
    pub leading: Vec<Leading>,
    /// The terms of the candidates that have no `yield_after`.
    pub firm_terms: Vec<FirmTerm>,
    /// The priorities of the candidates that were still campaigning at the end of the calm period.
    pub candidates: Vec<u16>,
    /// The start and end of the calm period that follows all faults. Only two kinds of workers are
    /// active during this period: callers that wait indefinitely for a set of locks, and candidates
    /// with priorities.
    pub calm: Option<(Time, Time)>,
}

/// A call that acquires several locks at once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetCall {
    pub client: ClientId,
    pub start: Time,
    /// The time of the answer; `None` if the caller crashed or gave up.
    pub end: Option<Time>,
    pub locks: Vec<String>,
    /// The tokens in the order of the locks; empty unless the set was granted.
    pub tokens: Vec<u64>,
    /// True if the caller was still waiting at the end of the calm period.
    pub is_left_waiting: bool,
}

/// A lock that was taken with `max_hold`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LimitedHold {
    pub lock: String,
    pub token: u64,
    pub limit_ms: u64,
    /// The time at which the caller received its guard.
    pub acquired: Time,
    /// The last time at which the guard was valid.
    pub valid_until: Time,
    /// The time at which the guard reported `HeldTooLong`.
    pub interrupted: Option<Time>,
}

/// A record that a candidate with a priority checked at some instant, and found that it was the
/// leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leading {
    pub at: Time,
    pub priority: u16,
    pub token: u64,
}

/// A term of a candidate that has no `yield_after`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FirmTerm {
    pub token: u64,
    /// The time at which the leader was told to hand over, unless it was shutting down.
    pub handed_over: Option<Time>,
}
