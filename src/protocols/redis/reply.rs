//! Replies, and their encoding in RESP2 and RESP3.

use std::{borrow::Cow, fmt::Write as _};

use bytes::{BufMut as _, Bytes, BytesMut};

use crate::{limits::ITEM_BYTES, numbers};

/// The result of a command.
pub type Answer = Result<Reply, Error>;

pub const OK: Reply = Reply::Status(Cow::Borrowed("OK"));
pub const SYNTAX: Error = Error::fixed("ERR syntax error");
pub const WRONG_TYPE: Error = Error::fixed("WRONGTYPE Operation against a key holding the wrong kind of value");
pub const NOT_AN_INTEGER: Error = Error::fixed("ERR value is not an integer or out of range");
pub const OVERFLOW: Error = Error::fixed("ERR increment or decrement would overflow");

/// An error reply. Its first word is its code.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error(pub Cow<'static, str>);

impl Error {
    pub const fn fixed(text: &'static str) -> Self {
        Self(Cow::Borrowed(text))
    }

    pub fn new(text: String) -> Self {
        Self(Cow::Owned(text))
    }

    pub fn arity(command: &str) -> Self {
        Self::new(format!("ERR wrong number of arguments for '{command}' command"))
    }

    pub fn subcommand(command: &str, given: &[u8]) -> Self {
        Self::new(format!("ERR unknown subcommand '{}'. Try {command} HELP.", excerpt(given)))
    }
}

/// Returns the first 128 bytes of a client's input, to quote in an error message.
pub fn excerpt(input: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(&input[..input.len().min(128)])
}

#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    Status(Cow<'static, str>),
    Error(Error),
    Integer(i64),
    Bulk(Bytes),
    /// A verbatim string in RESP3.
    Text(String),
    Double(f64),
    Nil,
    NilArray,
    Array(Vec<Reply>),
    /// A map, as alternating keys and values.
    Map(Vec<Reply>),
    /// Alternating members and scores. RESP3 encodes each pair as a nested array.
    Pairs(Vec<Reply>),
    Set(Vec<Reply>),
    Push(Vec<Reply>),
    /// Several replies to one request.
    Several(Vec<Reply>),
}

impl Reply {
    pub fn count(count: usize) -> Self {
        Self::Integer(i64::try_from(count).unwrap_or(i64::MAX))
    }

    pub fn flag(flag: bool) -> Self {
        Self::Integer(flag.into())
    }

    pub fn bulk(text: impl Into<Bytes>) -> Self {
        Self::Bulk(text.into())
    }

    pub fn or_nil(value: Option<Bytes>) -> Self {
        value.map_or(Self::Nil, Self::Bulk)
    }

    pub fn list<'a>(items: impl IntoIterator<Item = &'a Bytes>) -> Self {
        Self::Array(items.into_iter().cloned().map(Self::Bulk).collect())
    }

    pub fn map(fields: impl IntoIterator<Item = (&'static str, Self)>) -> Self {
        Self::Map(fields.into_iter().flat_map(|(name, value)| [Self::bulk(name), value]).collect())
    }

    /// Estimates the bytes of the reply, in memory and encoded.
    pub fn bytes(&self) -> usize {
        self.bytes_by(Bytes::len)
    }

    /// Like [`Reply::bytes`], but counts each bulk string by `length`.
    pub fn bytes_by(&self, length: fn(&Bytes) -> usize) -> usize {
        let own = match self {
            Self::Status(text) | Self::Error(Error(text)) => text.len(),
            Self::Bulk(bytes) => length(bytes),
            Self::Text(text) => text.len(),
            Self::Integer(_) | Self::Double(_) | Self::Nil | Self::NilArray => 0,
            Self::Array(all)
            | Self::Map(all)
            | Self::Pairs(all)
            | Self::Set(all)
            | Self::Push(all)
            | Self::Several(all) => all.iter().map(|part| part.bytes_by(length)).sum(),
        };
        ITEM_BYTES + own
    }

    pub fn encode(&self, resp3: bool, output: &mut BytesMut) {
        let (head, items) = match self {
            Self::Status(text) => return line('+', text, output),
            Self::Error(Error(text)) => return line('-', text, output),
            Self::Integer(number) => return header(':', number, output),
            Self::Bulk(bytes) => return blob('$', bytes, output),
            Self::Text(text) if resp3 => return blob('=', format!("txt:{text}").as_bytes(), output),
            Self::Text(text) => return blob('$', text.as_bytes(), output),
            Self::Double(number) if resp3 => return header(',', numbers::show(*number), output),
            Self::Double(number) => return blob('$', numbers::show(*number).as_bytes(), output),
            Self::Nil | Self::NilArray if resp3 => return header('_', "", output),
            Self::Nil => return header('$', -1, output),
            Self::NilArray => return header('*', -1, output),
            Self::Pairs(items) if resp3 => {
                let pairs = items.chunks(2).map(|pair| Self::Array(pair.to_vec()));
                return Self::Array(pairs.collect()).encode(resp3, output);
            }
            Self::Map(items) if resp3 => (Some(('%', items.len() / 2)), items),
            Self::Set(items) if resp3 => (Some(('~', items.len())), items),
            Self::Push(items) if resp3 => (Some(('>', items.len())), items),
            Self::Array(items) | Self::Map(items) | Self::Pairs(items) | Self::Set(items) | Self::Push(items) => {
                (Some(('*', items.len())), items)
            }
            Self::Several(items) => (None, items),
        };
        if let Some((kind, count)) = head {
            header(kind, count, output);
        }
        items.iter().for_each(|item| item.encode(resp3, output));
    }
}

impl From<Answer> for Reply {
    fn from(answer: Answer) -> Self {
        answer.unwrap_or_else(Self::Error)
    }
}

fn header(kind: char, rest: impl std::fmt::Display, output: &mut BytesMut) {
    // Writing can't fail, because the buffer grows as needed.
    let _ = write!(output, "{kind}{rest}\r\n");
}

/// Writes a one-line reply. Line breaks become spaces: the text may quote a client's input, which
/// could otherwise forge further replies.
fn line(kind: char, text: &str, output: &mut BytesMut) {
    header(kind, text.replace(['\r', '\n'], " "), output);
}

fn blob(kind: char, bytes: &[u8], output: &mut BytesMut) {
    header(kind, bytes.len(), output);
    output.put_slice(bytes);
    output.put_slice(b"\r\n");
}
