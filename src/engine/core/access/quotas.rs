//! The quotas that roles carry. The state only stores them; the member that takes a request
//! enforces them.

/// The limits for each user of a role. `None` leaves a limit to other roles, or to the member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Quotas {
    /// Reads and writes a second, on each member.
    pub requests: Option<u64>,
    /// Open watches, on each member.
    pub watches: Option<u64>,
    /// Sessions that the user owns, apart from those of `once`'s records.
    pub sessions: Option<u64>,
    /// Keys in the ranges that the user may write, and the sessions of its records.
    pub keys: Option<u64>,
    /// The size of those keys and their values.
    pub bytes: Option<u64>,
}

impl Quotas {
    /// Returns each quota with its name.
    pub fn named(self) -> [(&'static str, Option<u64>); 5] {
        let Self { requests, watches, sessions, keys, bytes } = self;
        [("requests", requests), ("watches", watches), ("sessions", sessions), ("keys", keys), ("bytes", bytes)]
    }

    /// Combines the same quotas of both sides. `each` also gets the quota's name.
    #[must_use]
    pub fn combine(self, other: Self, each: impl Fn(&str, Option<u64>, Option<u64>) -> Option<u64>) -> Self {
        Self {
            requests: each("requests", self.requests, other.requests),
            watches: each("watches", self.watches, other.watches),
            sessions: each("sessions", self.sessions, other.sessions),
            keys: each("keys", self.keys, other.keys),
            bytes: each("bytes", self.bytes, other.bytes),
        }
    }
}
