//! Converts the fields that several kinds of messages share.

use bytes::Bytes;
use ringfence_core::{SessionId, Span};
use ringfence_proto::storage as pb;

use super::DecodeError;

/// Converts a list of messages into a new vector of exactly the right capacity. `collect` would
/// reuse the messages' allocation, which is several times larger, and the log's cache would keep
/// that memory alive.
pub(super) fn all<M, T>(messages: Vec<M>, from: impl Fn(M) -> Result<T, DecodeError>) -> Result<Vec<T>, DecodeError> {
    let mut all = Vec::with_capacity(messages.len());
    for message in messages {
        all.push(from(message)?);
    }
    Ok(all)
}

/// Copies bytes, so that they don't keep their message's buffer alive.
pub(super) fn own(bytes: &Bytes) -> Bytes {
    Bytes::copy_from_slice(bytes)
}

/// Decodes an optional session id. Ids start at 1, so 0 means none.
pub(super) fn session_from(id: u64) -> Option<SessionId> {
    (id != 0).then_some(SessionId(id))
}

pub(super) fn span_to(span: &Span) -> pb::Span {
    let span = match span {
        Span::Key(key) => pb::span::Span::Key(key.clone()),
        Span::Between { start, end } => pb::span::Span::Between(pb::Between { start: start.clone(), end: end.clone() }),
        Span::Prefix(prefix) => pb::span::Span::Prefix(prefix.clone()),
        Span::From(start) => pb::span::Span::From(start.clone()),
    };
    pb::Span { span: Some(span) }
}

pub(super) fn span_from(message: Option<pb::Span>) -> Result<Span, DecodeError> {
    Ok(match message.and_then(|span| span.span).ok_or(DecodeError::Missing("span"))? {
        pb::span::Span::Key(key) => Span::Key(key),
        pb::span::Span::Between(between) => Span::Between { start: between.start, end: between.end },
        pb::span::Span::Prefix(prefix) => Span::Prefix(prefix),
        pb::span::Span::From(start) => Span::From(start),
    })
}
