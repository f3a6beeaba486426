//! Queries about locks and sessions, of the kind that operators and monitoring tools make. Answers
//! are lines of text, so that a checker can compute the expected answers in the same form.

/// The subject of a query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Look {
    /// Asks whether a token owns a lock.
    Owner { lock: String, token: u64 },
    /// Lists at most `limit` locks that have claims, with names that sort after `after`.
    Locks { prefix: String, after: String, limit: usize },
    /// Lists at most `limit` sessions, with ids above `after`.
    Sessions { after: u64, limit: usize },
    /// Lists the keys of a session.
    Keys { session: u64 },
}

/// The line that ends a page of results if more results follow.
pub const MORE: &str = "and more";

/// Formats the answer to [`Look::Owner`]. `newest` is the newest owner's token, or 0.
#[must_use]
pub fn owner(owns: bool, newest: u64) -> String {
    format!("owns it: {owns}, the newest owner: {newest}")
}

/// Formats a lock with its oldest owner.
#[must_use]
pub fn lock(name: &str, owner: u64, owners: u64, waiting: u64) -> String {
    format!("{name} of {owner}: {owners} own it, {waiting} wait")
}

/// Formats a session with its number of keys.
#[must_use]
pub fn session(id: u64, ttl_ms: u64, keys: u64) -> String {
    format!("{id} of {ttl_ms} ms: {keys} keys")
}

/// A hold that has ended, as the lock history reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PastHold {
    /// The time of the report.
    pub at: super::Time,
    pub lock: String,
    pub token: u64,
    pub session: u64,
    pub has_expired: bool,
}
