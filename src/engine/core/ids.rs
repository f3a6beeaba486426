//! The numbers that identify changes, grants and sessions.

/// The global change counter: every committed change of the keyspace takes the next number. Starts
/// at 0, the empty state. Numbers may be skipped.
pub type Revision = u64;

/// A claim's fencing token: the revision in which the claim was created.
pub type Token = Revision;

/// A session's id: random, 1 to 2^63 - 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionId(pub u64);

impl std::fmt::Display for SessionId {
    /// Formats the id as sixteen lower-case hex digits, as in claim keys.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// Identifies a write without a session, so that retries can be recognised. Ids are ordered by
/// their revisions, which lets the state forget old ones and still refuse their late copies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct WriteId {
    /// A revision that the caller saw shortly before its first attempt.
    pub revision: Revision,
    /// Tells the writes with the same revision apart.
    pub random: u64,
}
