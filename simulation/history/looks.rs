//! Queries about locks and sessions, of the kind that operators and monitoring tools make. Answers
//! are lines of text, so that a checker can compute the expected answers in the same form.

/// The subject of a query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Look {
    /// Asks whether a token owns a lock.
    Owner { lock: String, token: u64 },
    /// Lists the locks that have claims.
    Locks {
        /// Lists only the locks whose names have this prefix.
        prefix: String,
        /// Lists only the locks whose names sort after this string.
        after: String,
        /// Maximum number of results.
        limit: usize,
    },
    /// Lists sessions.
    Sessions {
        /// Lists only the sessions whose id is greater than this value.
        after: u64,
        /// Maximum number of results.
        limit: usize,
    },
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
