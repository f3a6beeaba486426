//! The history of sets of locks, of locks with a maximum hold time, and of the election in which
//! all candidates have priorities.

use super::{ClientId, Time};

/// The records of sets, hold limits and priorities in one world. The history's calls and beliefs
/// also include their individual claims.
#[derive(Clone, Debug, Default)]
pub struct Coordination {
    /// The calls for sets, in order of their starts.
    pub sets: Vec<SetCall>,
    /// The locks taken with `max_hold`, in order of their grants.
    pub holds: Vec<LimitedHold>,
    /// The candidates' observations that they lead, in order of time.
    pub leading: Vec<Leading>,
    /// The priorities of the candidates that still campaigned at the end of the calm period.
    pub candidates: Vec<u16>,
    /// The start and end of the calm period after all faults. Only callers that never give up a
    /// set, and candidates with priorities, work during it.
    pub calm: Option<(Time, Time)>,
}

/// A call for several locks at once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetCall {
    pub client: ClientId,
    pub start: Time,
    /// The time of the answer; `None` if the caller crashed or gave up.
    pub end: Option<Time>,
    pub locks: Vec<String>,
    /// The tokens in the order of the locks; empty unless the set was granted.
    pub tokens: Vec<u64>,
    /// True if the caller still waited at the end of the calm period.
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

/// A moment at which a candidate with a priority checked, and found that it was the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leading {
    pub at: Time,
    pub priority: u16,
    pub token: u64,
}
