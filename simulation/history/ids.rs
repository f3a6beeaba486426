//! Times, texts, and the numbers that identify servers, clients and leaderships.

/// Nanoseconds of true time since the world began.
pub type Time = u64;

pub const MS: Time = 1_000_000;
pub const SECOND: Time = 1_000 * MS;

pub type Server = u64;

/// Combines a Raft term and the elected node into one increasing number, which identifies a
/// *leadership*. openraft orders votes by term and then by node id, so a second leader with a
/// higher id may be elected in the same term. Raft's guarantees for a term, such as having only one
/// leader, therefore apply to this combined number.
#[must_use]
pub fn term(raft: u64, elected: Server) -> u64 {
    raft << 8 | elected & 0xff
}

/// Formats a leadership as `TERM-SERVER`.
#[must_use]
pub fn say_term(term: u64) -> String {
    format!("{}-{}", term >> 8, term & 0xff)
}

/// A client's number, from 1.
pub type ClientId = u32;

/// Converts bytes to text, replacing invalid UTF-8.
pub(crate) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
