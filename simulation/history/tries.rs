//! The calls of callers that don't retry, in worlds that have only hiccups.

use super::ids::{Server, Time};

/// One call, or the whole life of a stream or connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Try {
    pub what: &'static str,
    pub server: Server,
    pub sent: Time,
    pub ended: Time,
    pub failure: Option<Failure>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The member can't tell whether the write took effect.
    UnknownOutcome,
    Other(String),
}
