//! What somebody looks at whom it doesn't concern: operators, pages, monitors. The answer is told
//! in lines, so that what was there can be told in the same.

/// What is looked at.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Look {
    /// Whether a token owns a lock.
    Owner {
        /// The lock.
        lock: String,
        /// The token.
        token: u64,
    },
    /// Names that somebody claims.
    Locks {
        /// What they begin with.
        prefix: String,
        /// Only names above this one.
        after: String,
        /// At most so many.
        limit: usize,
    },
    /// Sessions.
    Sessions {
        /// Only those with greater ids.
        after: u64,
        /// At most so many.
        limit: usize,
    },
    /// The keys of a session.
    Keys {
        /// Its id.
        session: u64,
    },
}

/// Says last of a list that goes on.
pub const MORE: &str = "and more";

/// Whether a token owns a lock, and the newest that does (0: none).
#[must_use]
pub fn owner(owns: bool, newest: u64) -> String {
    format!("owns it: {owns}, the newest owner: {newest}")
}

/// A lock, by its oldest owner.
#[must_use]
pub fn lock(name: &str, owner: u64, owners: u64, waiting: u64) -> String {
    format!("{name} of {owner}: {owners} own it, {waiting} wait")
}

/// A session, with how many keys it has.
#[must_use]
pub fn session(id: u64, ttl_ms: u64, keys: u64) -> String {
    format!("{id} of {ttl_ms} ms: {keys} keys")
}
