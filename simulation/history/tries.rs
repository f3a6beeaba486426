//! The calls of callers that don't retry, in worlds that have only hiccups or failovers.

use super::ids::{Server, Time};

/// One call, or the whole life of a stream or connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Try {
    pub what: &'static str,
    pub server: Server,
    pub sent: Time,
    pub ended: Time,
    /// The error's message.
    pub failure: Option<String>,
}
