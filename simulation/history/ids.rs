//! Times, and the numbers that identify servers, clients and leaderships.

/// Nanoseconds of true time since the world began.
pub type Time = u64;
pub type Server = u64;

/// Encodes a leadership as one increasing number, made of the Raft term and the elected node.
/// openraft orders votes by both, so one term may elect a second leader with a higher id. What Raft
/// guarantees for a term therefore holds for this number.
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
