//! Converts the state machine's types to and from protobuf.
//!
//! The log, snapshots and forwarded requests all use the same messages. Encoding can't fail.
//! Decoding trusts nothing: it returns [`DecodeError`] rather than guess at an unknown case.
//!
//! Decoded snapshots and replies own their bytes, because a slice would keep a whole network buffer
//! alive for as long as the state keeps one small key. Decoded requests are slices of their entry,
//! which lives as long as they do. The state copies the parts that it keeps.

use bytes::Bytes;
use prost::Message;
use ringfence_core::{Entry, Refusal, Reply};
use ringfence_proto::storage as pb;

mod access;
pub mod backup;
pub mod backup_etcd;
mod command;
pub mod fuzzing;
mod record;
pub mod records;
mod refusal;
mod reply;
mod tree;

pub use command::{request_from, request_to};
pub use record::{record_from, record_to};

/// The data is damaged, or was written by a newer version.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The bytes aren't a protobuf message of this type.
    #[error("not a {what}: {error}")]
    Protobuf {
        /// The message's type.
        what: &'static str,
        /// prost's error.
        error: prost::DecodeError,
    },
    /// A required field is missing, or has a value that this version doesn't know.
    #[error("{0} is missing or of a newer version")]
    Missing(&'static str),
    /// A number is out of range.
    #[error("{0} is out of range")]
    Range(&'static str),
}

impl From<DecodeError> for std::io::Error {
    fn from(error: DecodeError) -> Self {
        Self::new(std::io::ErrorKind::InvalidData, error)
    }
}

/// Decodes one message. `what` names its type in errors.
///
/// # Errors
/// If the bytes aren't a valid message.
pub fn decode<M: Message + Default>(what: &'static str, bytes: &[u8]) -> Result<M, DecodeError> {
    M::decode(bytes).map_err(|error| DecodeError::Protobuf { what, error })
}

/// Encodes an entry for the log.
pub fn entry_to(entry: &Entry) -> Bytes {
    let message = pb::Entry {
        clock_ms: entry.clock_ms,
        wall_ms: entry.wall_ms,
        requests: entry.requests.iter().map(request_to).collect(),
    };
    message.encode_to_vec().into()
}

/// Decodes an entry from the log.
///
/// # Errors
/// If the bytes are invalid, or have fields from a newer version.
pub fn entry_from(bytes: &Bytes) -> Result<Entry, DecodeError> {
    let message =
        pb::Entry::decode(bytes.clone()).map_err(|error| DecodeError::Protobuf { what: "log entry", error })?;
    // prost skips unknown fields silently, so detect them by length. Newer members would act on
    // them, and this one would diverge.
    if message.encoded_len() != bytes.len() {
        return Err(DecodeError::Missing("a field of a log entry"));
    }
    Ok(Entry { clock_ms: message.clock_ms, wall_ms: message.wall_ms, requests: all(message.requests, request_from)? })
}

/// Encodes a request's reply or refusal.
pub fn result_to(result: &Result<Reply, Refusal>) -> pb::Result {
    let result = match result {
        Ok(reply) => pb::result::Result::Reply(reply::reply_to(reply)),
        Err(refusal) => pb::result::Result::Refusal(refusal::refusal_to(refusal)),
    };
    pb::Result { result: Some(result) }
}

/// Decodes a request's reply or refusal.
///
/// # Errors
/// If the message is invalid.
pub fn result_from(result: pb::Result) -> Result<Result<Reply, Refusal>, DecodeError> {
    match result.result.ok_or(DecodeError::Missing("result"))? {
        pb::result::Result::Reply(reply) => reply::reply_from(reply).map(Ok),
        pb::result::Result::Refusal(refusal) => refusal::refusal_from(refusal).map(Err),
    }
}

/// Converts a list into a vector of exactly the right capacity. `collect` would reuse the messages'
/// allocation, which is several times larger, and the log's cache would keep it alive.
fn all<M, T>(messages: Vec<M>, from: impl Fn(M) -> Result<T, DecodeError>) -> Result<Vec<T>, DecodeError> {
    let mut all = Vec::with_capacity(messages.len());
    for message in messages {
        all.push(from(message)?);
    }
    Ok(all)
}

/// Copies bytes, so that they don't keep their message's buffer alive.
fn own(bytes: &Bytes) -> Bytes {
    Bytes::copy_from_slice(bytes)
}

#[cfg(test)]
mod doors_tests;
#[cfg(test)]
mod level_2_samples;
#[cfg(test)]
mod samples;
#[cfg(test)]
mod tests;

// Names from earlier releases.
#[doc(hidden)]
pub use fuzzing as inlets;
