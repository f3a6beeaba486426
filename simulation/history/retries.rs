//! The single attempts of numbered writes that a client sends several times.

use ringfence_core::{Refusal, RequestId, TxnReply};

use super::Time;

/// The key that all these writes put.
pub const KEY: &str = "n/0";
/// How many sequence numbers a session must remember.
pub const REMEMBERED: u64 = 64;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attempt {
    pub id: RequestId,
    pub start: Time,
    /// The state machine's answer with its time, if one arrived.
    pub answer: Option<(Time, Result<TxnReply, Refusal>)>,
}

/// Returns the value that the write with this id puts.
#[must_use]
pub fn value(id: RequestId) -> String {
    format!("write {} of session {}", id.sequence, id.session.0)
}
