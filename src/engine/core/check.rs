//! Stateless validation of the parts that commands and queries share: sizes, ranges and names.

use bytes::Bytes;

use crate::command::{SessionId, Span};
use crate::levels::LEVEL_ETCD;
use crate::limits::{self, KEY_BYTES_MAX, NAME_BYTES_MAX, RANGE_ENTRIES_MAX};
use crate::query::{Filter, Range, Select, Sort};
use crate::refusal::Refusal;

/// The number of digits that a sequential put appends to its key. Every 64-bit number fits, so the
/// zero-padded keys sort in numeric order.
pub(crate) const SEQUENTIAL_DIGITS: usize = 20;

impl Range {
    /// Validates the range at a [level](crate::levels), without reading the state.
    ///
    /// # Errors
    /// The [`Refusal`] that the read would return.
    pub fn check(&self, level: u32) -> Result<(), Refusal> {
        match &self.select {
            Select::Span(span) => check_span(span, level)?,
            Select::Children(path) => {
                check_limit("path bytes", path.len(), limits::key_bytes_max_at(path, level))?;
                if self.sort != Sort::Key || self.filter != Filter::default() {
                    let why = "a list of children can't be filtered, or sorted other than by key";
                    return Err(Refusal::InvalidArgument(why.to_owned()));
                }
            }
        }
        if self.limit == 0 {
            return Err(Refusal::InvalidArgument("a range needs a limit of at least 1".to_owned()));
        }
        if self.whole { Ok(()) } else { check_limit("range entries", self.limit, RANGE_ENTRIES_MAX) }
    }
}

/// Refuses a count or size that exceeds its limit.
pub(crate) fn check_limit(what: &str, actual: usize, limit: usize) -> Result<(), Refusal> {
    if actual <= limit {
        return Ok(());
    }
    Err(Refusal::LimitExceeded { what: what.to_owned(), limit: limit as u64, actual: actual as u64 })
}

pub(crate) fn check_key(key: &[u8]) -> Result<(), Refusal> {
    if key.is_empty() {
        return Err(Refusal::InvalidKey("it is empty".to_owned()));
    }
    check_limit("key bytes", key.len(), KEY_BYTES_MAX)
}

pub(crate) fn check_end(after_ms: u64, level: u32) -> Result<(), Refusal> {
    let max_ms = limits::at(level).ttl_ms_max;
    if (1..=max_ms).contains(&after_ms) {
        Ok(())
    } else {
        Err(Refusal::TtlOutOfRange { min_ms: 1, max_ms, actual_ms: after_ms })
    }
}

pub(crate) fn check_session(id: SessionId) -> Result<(), Refusal> {
    if id.0 == 0 || id.0 > i64::MAX as u64 {
        return Err(Refusal::InvalidArgument(format!("{} is not a session id; ids range from 1 to 2^63 - 1", id.0)));
    }
    Ok(())
}

/// Validates a lock or election name. A name must be printable because people read it, and
/// unambiguous because it is the prefix of its claims' keys.
pub(crate) fn check_name(name: &[u8], level: u32) -> Result<(), Refusal> {
    let refuse = |why: &str| Err(Refusal::InvalidName(why.to_owned()));
    check_limit("name bytes", name.len(), NAME_BYTES_MAX)?;
    match std::str::from_utf8(name) {
        Err(_) => refuse("it is not UTF-8"),
        Ok("") => refuse("it is empty"),
        Ok(text) if text.chars().any(char::is_control) => refuse("it has control characters"),
        Ok(text) if level < LEVEL_ETCD && (text.starts_with('/') || text.ends_with('/')) => {
            refuse("it begins or ends with /")
        }
        Ok(_) => Ok(()),
    }
}

pub(crate) fn check_span(span: &Span, level: u32) -> Result<(), Refusal> {
    let check_length = |key: &[u8]| check_limit("key bytes", key.len(), limits::key_bytes_max_at(key, level));
    match span {
        Span::Key(key) if key.is_empty() => check_key(key),
        Span::Between { start, end } => {
            let (longer, shorter) = if start.len() > end.len() { (start, end) } else { (end, start) };
            check_length(longer).and_then(|()| check_length(shorter))?;
            if level < LEVEL_ETCD && start >= end {
                return Err(Refusal::InvalidRange("its end is not above its start".to_owned()));
            }
            Ok(())
        }
        Span::Key(key) | Span::Prefix(key) | Span::From(key) => check_length(key),
    }
}

pub(crate) fn span_bytes(span: &Span) -> usize {
    match span {
        Span::Key(key) | Span::Prefix(key) | Span::From(key) => key.len(),
        Span::Between { start, end } => start.len() + end.len(),
    }
}

/// Builds the refusal for a transaction in which two operations write the same key.
pub(crate) fn duplicate(key: &Bytes) -> Refusal {
    Refusal::DuplicateKey(String::from_utf8_lossy(key).into_owned())
}
