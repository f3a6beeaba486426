//! The handshake, and the records that requests and replies share.

use bytes::{Bytes, BytesMut};

use crate::constants::{code, perms, xid};
use crate::frame::{Field, Malformed, framed, put, read, write_slice};

const PROTOCOL_VERSION: i32 = 0;
/// The value of the connection state field in every event that a server sends.
const CONNECTED: i32 = 3;

/// Implements [`Field`] for a struct whose fields travel in the given order.
macro_rules! record {
    ($name:ident: $($field:ident),+) => {
        impl Field for $name {
            fn write(&self, out: &mut BytesMut) {
                put!(out, $(self.$field),+);
            }

            fn read(input: &mut &[u8]) -> Result<Self, Malformed> {
                Ok($name { $($field: read(input)?),+ })
            }
        }
    };
}

/// A client's first message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConnectRequest {
    pub last_zxid: i64,
    pub timeout_ms: i32,
    /// The session to resume, or 0 to open a new one.
    pub session: i64,
    pub password: Bytes,
    /// Whether the client accepts a read-only server. Old clients leave it out.
    pub read_only: Option<bool>,
}
record!(ConnectRequest: last_zxid, timeout_ms, session, password, read_only);

impl ConnectRequest {
    /// Appends the request to `out`, as one frame.
    pub fn encode(&self, out: &mut BytesMut) {
        framed(out, |out| put!(out, PROTOCOL_VERSION, self));
    }

    /// Decodes the body of a frame.
    pub fn decode(mut body: &[u8]) -> Result<Self, Malformed> {
        let _version: i32 = read(&mut body)?;
        read(&mut body)
    }
}

/// A server's first message. A timeout of 0 means that the session has expired.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConnectResponse {
    pub timeout_ms: i32,
    pub session: i64,
    pub password: Bytes,
    /// Whether the server is read-only. Present only if the request included its own `read_only`
    /// field.
    pub read_only: Option<bool>,
}
record!(ConnectResponse: timeout_ms, session, password, read_only);

impl ConnectResponse {
    /// Appends the response to `out`, as one frame.
    pub fn encode(&self, out: &mut BytesMut) {
        framed(out, |out| put!(out, PROTOCOL_VERSION, self));
    }

    /// Decodes the body of a frame.
    pub fn decode(mut body: &[u8]) -> Result<Self, Malformed> {
        let _version: i32 = read(&mut body)?;
        read(&mut body)
    }
}

/// A node's metadata. Times are milliseconds since 1970.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stat {
    pub czxid: i64,
    pub mzxid: i64,
    pub ctime: i64,
    pub mtime: i64,
    pub version: i32,
    pub cversion: i32,
    pub aversion: i32,
    /// The session of an ephemeral node, otherwise 0.
    pub owner: i64,
    pub data_length: i32,
    pub children: i32,
    pub pzxid: i64,
}
record!(Stat: czxid, mzxid, ctime, mtime, version, cversion, aversion, owner, data_length, children, pzxid);

/// One entry of an access control list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acl {
    pub perms: i32,
    pub scheme: String,
    pub id: String,
}
record!(Acl: perms, scheme, id);

impl Acl {
    /// Returns the list that allows everybody everything.
    pub fn open() -> Vec<Acl> {
        vec![Acl { perms: perms::ALL, scheme: "world".into(), id: "anyone".into() }]
    }
}

/// An identity that a connection has authenticated as.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Id {
    pub scheme: String,
    pub id: String,
}
record!(Id: scheme, id);

/// The header that precedes each operation of a `multi`. One more header follows the last
/// operation.
pub(crate) struct Part {
    pub op: i32,
    pub done: bool,
    pub code: i32,
}
record!(Part: op, done, code);

impl Part {
    pub const END: Part = Part { op: -1, done: true, code: -1 };
}

/// A watch's notification.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// One of the constants in [`event`](crate::event).
    pub kind: i32,
    pub path: String,
}

impl Event {
    /// Appends the frame of an event without allocating.
    pub fn encode(kind: i32, path: &[u8], out: &mut BytesMut) {
        framed(out, |out| {
            put!(out, xid::EVENT, (-1_i64), code::OK, kind, CONNECTED);
            write_slice(path, out);
        });
    }
}

impl Field for Event {
    fn write(&self, out: &mut BytesMut) {
        put!(out, self.kind, CONNECTED, self.path);
    }

    fn read(input: &mut &[u8]) -> Result<Self, Malformed> {
        let kind = read(input)?;
        let _state: i32 = read(input)?;
        Ok(Event { kind, path: read(input)? })
    }
}
