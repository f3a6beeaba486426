//! Converts the state machine's types to and from protobuf.
//!
//! The log, snapshots and forwarded requests all use the same messages. Encoding can't fail.
//! Decoding trusts nothing: it returns [`DecodeError`] rather than guess at an unknown case.
//!
//! Decoded snapshots and replies own their bytes, because a slice would keep a whole network buffer
//! alive for as long as the state keeps one small key. Decoded requests instead share the buffer of
//! their log entry, which stays in memory for as long as the requests do anyway. The state copies
//! any bytes that it keeps from a request.

use bytes::Bytes;
use prost::Message;
use ringfence_core::{Entry, Refusal, Reply};
use ringfence_proto::storage as pb;

mod access;
mod author;
pub mod backup;
pub mod backup_etcd;
mod calls;
mod command;
mod error;
mod fields;
pub mod fuzzing;
mod record;
pub mod records;
mod refusal;
mod reply;
mod tree;

pub use command::{request_from, request_to};
pub use error::DecodeError;
use fields::all;
pub use record::{record_from, record_to};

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
    // prost silently skips unknown fields, so detect them by comparing the re-encoded length with
    // the input's length. Ignoring such a field would make this member diverge from newer members,
    // which act on it.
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

#[cfg(test)]
mod level_2_samples;
#[cfg(test)]
mod samples;
#[cfg(test)]
mod tests;
