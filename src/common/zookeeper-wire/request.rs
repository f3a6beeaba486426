//! Requests.

use bytes::{Bytes, BytesMut};

use crate::constants::{flags, op};
use crate::frame::{Field, Malformed, framed, put, read, read_first};
use crate::records::{Acl, Part};

/// A decoded ACL keeps at most this many entries. That is one more than a server accepts, so it
/// refuses a longer list without spending the memory.
pub const ACL_ENTRIES_KEPT: usize = 257;
/// The same for the operations of a `multi`.
pub const MULTI_OPS_KEPT: usize = (1 << 16) + 1;

/// The arguments of the four operations that create a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Create {
    /// `CREATE`, `CREATE2`, `CREATE_CONTAINER` or `CREATE_TTL`. All but the first return a `Stat`.
    pub op: i32,
    pub path: String,
    pub data: Option<Bytes>,
    pub acl: Vec<Acl>,
    /// One of [`flags`].
    pub flags: i32,
    /// The node's TTL in milliseconds. Only `CREATE_TTL` sends it.
    pub ttl_ms: i64,
}

impl Create {
    /// Builds the arguments to create a node with the open ACL, using an operation that returns the
    /// node's `Stat`.
    pub fn new(path: impl Into<String>, data: impl Into<Bytes>, flags: i32) -> Create {
        let op = match flags {
            flags::CONTAINER => op::CREATE_CONTAINER,
            flags::TTL | flags::TTL_SEQUENTIAL => op::CREATE_TTL,
            _ => op::CREATE2,
        };
        Create { op, path: path.into(), data: Some(data.into()), acl: Acl::open(), flags, ttl_ms: 0 }
    }
}

/// The watches that a client sets again after it has reconnected.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SetWatches {
    /// The newest zxid that the client has seen.
    pub zxid: i64,
    pub data: Vec<String>,
    pub exist: Vec<String>,
    pub child: Vec<String>,
    pub persistent: Vec<String>,
    pub recursive: Vec<String>,
}

/// A request after the handshake. A version of -1 matches every version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    Create(Create),
    Delete { path: String, version: i32 },
    Exists { path: String, watch: bool },
    GetData { path: String, watch: bool },
    SetData { path: String, data: Option<Bytes>, version: i32 },
    GetAcl { path: String },
    SetAcl { path: String, acl: Vec<Acl>, version: i32 },
    GetChildren { path: String, watch: bool },
    GetChildren2 { path: String, watch: bool },
    Sync { path: String },
    Ping,
    Check { path: String, version: i32 },
    Multi(Vec<Request>),
    MultiRead(Vec<Request>),
    CheckWatches { path: String, kind: i32 },
    RemoveWatches { path: String, kind: i32 },
    Auth { scheme: String, credentials: Bytes },
    Sasl { token: Bytes },
    SetWatches(Box<SetWatches>),
    GetEphemerals { prefix: String },
    GetAllChildrenNumber { path: String },
    AddWatch { path: String, mode: i32 },
    WhoAmI,
    CloseSession,
    Unknown { op: i32 },
}

const IN_MULTI: &[i32] =
    &[op::CREATE, op::CREATE2, op::CREATE_CONTAINER, op::CREATE_TTL, op::DELETE, op::SET_DATA, op::CHECK];
const IN_MULTI_READ: &[i32] = &[op::GET_DATA, op::GET_CHILDREN];

impl Request {
    /// Returns the request's operation code, which a client needs to decode the reply.
    pub fn op(&self) -> i32 {
        match self {
            Request::Create(Create { op, .. }) | Request::Unknown { op } => *op,
            Request::Delete { .. } => op::DELETE,
            Request::Exists { .. } => op::EXISTS,
            Request::GetData { .. } => op::GET_DATA,
            Request::SetData { .. } => op::SET_DATA,
            Request::GetAcl { .. } => op::GET_ACL,
            Request::SetAcl { .. } => op::SET_ACL,
            Request::GetChildren { .. } => op::GET_CHILDREN,
            Request::GetChildren2 { .. } => op::GET_CHILDREN2,
            Request::Sync { .. } => op::SYNC,
            Request::Ping => op::PING,
            Request::Check { .. } => op::CHECK,
            Request::Multi(_) => op::MULTI,
            Request::MultiRead(_) => op::MULTI_READ,
            Request::CheckWatches { .. } => op::CHECK_WATCHES,
            Request::RemoveWatches { .. } => op::REMOVE_WATCHES,
            Request::Auth { .. } => op::AUTH,
            Request::Sasl { .. } => op::SASL,
            Request::SetWatches(set) if set.persistent.is_empty() && set.recursive.is_empty() => op::SET_WATCHES,
            Request::SetWatches(_) => op::SET_WATCHES2,
            Request::GetEphemerals { .. } => op::GET_EPHEMERALS,
            Request::GetAllChildrenNumber { .. } => op::GET_ALL_CHILDREN_NUMBER,
            Request::AddWatch { .. } => op::ADD_WATCH,
            Request::WhoAmI => op::WHO_AM_I,
            Request::CloseSession => op::CLOSE_SESSION,
        }
    }

    /// Returns the bytes that the request's strings and lists take in memory. That can be eight
    /// times the size of its frame.
    pub fn heap_bytes(&self) -> usize {
        let of_data = |data: &Option<Bytes>| data.as_ref().map_or(0, Bytes::len);
        let of_acl = |acl: &Vec<Acl>| list_bytes(acl, |entry| entry.scheme.capacity() + entry.id.capacity());
        match self {
            Request::Create(Create { path, data, acl, .. }) => path.capacity() + of_data(data) + of_acl(acl),
            Request::SetData { path, data, .. } => path.capacity() + of_data(data),
            Request::SetAcl { path, acl, .. } => path.capacity() + of_acl(acl),
            Request::Delete { path, .. }
            | Request::Exists { path, .. }
            | Request::GetData { path, .. }
            | Request::GetAcl { path }
            | Request::GetChildren { path, .. }
            | Request::GetChildren2 { path, .. }
            | Request::Sync { path }
            | Request::Check { path, .. }
            | Request::CheckWatches { path, .. }
            | Request::RemoveWatches { path, .. }
            | Request::GetEphemerals { prefix: path }
            | Request::GetAllChildrenNumber { path }
            | Request::AddWatch { path, .. } => path.capacity(),
            Request::Multi(parts) | Request::MultiRead(parts) => list_bytes(parts, Request::heap_bytes),
            Request::Auth { scheme, credentials } => scheme.capacity() + credentials.len(),
            Request::Sasl { token } => token.len(),
            Request::SetWatches(set) => {
                let lists = [&set.data, &set.exist, &set.child, &set.persistent, &set.recursive];
                lists.into_iter().map(|paths| list_bytes(paths, String::capacity)).sum()
            }
            Request::Ping | Request::WhoAmI | Request::CloseSession | Request::Unknown { .. } => 0,
        }
    }

    /// Appends the request to `out`, as one frame.
    pub fn encode(&self, xid: i32, out: &mut BytesMut) {
        framed(out, |out| {
            put!(out, xid, self.op());
            self.write_arguments(out);
        });
    }

    /// Decodes the body of a frame into its xid and request. The outer `Result` fails if the header
    /// is incomplete. The inner `Result` fails if the header is complete but the arguments are
    /// malformed, so that a server can still send an error for the xid.
    pub fn decode(mut body: &[u8]) -> Result<(i32, Result<Request, Malformed>), Malformed> {
        let (xid, op) = (read(&mut body)?, read(&mut body)?);
        Ok((xid, Request::read_arguments(op, &mut body)))
    }

    fn write_arguments(&self, out: &mut BytesMut) {
        match self {
            Request::Create(create) => {
                put!(out, create.path, create.data, create.acl, create.flags);
                if create.op == op::CREATE_TTL {
                    put!(out, create.ttl_ms);
                }
            }
            Request::Delete { path, version } | Request::Check { path, version } => put!(out, path, version),
            Request::Exists { path, watch }
            | Request::GetData { path, watch }
            | Request::GetChildren { path, watch }
            | Request::GetChildren2 { path, watch } => put!(out, path, watch),
            Request::SetData { path, data, version } => put!(out, path, data, version),
            Request::SetAcl { path, acl, version } => put!(out, path, acl, version),
            Request::GetAcl { path }
            | Request::Sync { path }
            | Request::GetEphemerals { prefix: path }
            | Request::GetAllChildrenNumber { path } => put!(out, path),
            Request::Multi(parts) | Request::MultiRead(parts) => {
                for part in parts {
                    put!(out, Part { op: part.op(), done: false, code: -1 });
                    part.write_arguments(out);
                }
                put!(out, Part::END);
            }
            Request::CheckWatches { path, kind } | Request::RemoveWatches { path, kind } => put!(out, path, kind),
            Request::AddWatch { path, mode } => put!(out, path, mode),
            Request::Auth { scheme, credentials } => put!(out, 0_i32, scheme, credentials),
            Request::Sasl { token } => put!(out, token),
            Request::SetWatches(set) => {
                put!(out, set.zxid, set.data, set.exist, set.child);
                if self.op() == op::SET_WATCHES2 {
                    put!(out, set.persistent, set.recursive);
                }
            }
            Request::Ping | Request::WhoAmI | Request::CloseSession | Request::Unknown { .. } => {}
        }
    }

    fn read_arguments(op: i32, input: &mut &[u8]) -> Result<Request, Malformed> {
        Ok(match op {
            op::CREATE | op::CREATE2 | op::CREATE_CONTAINER | op::CREATE_TTL => Request::Create(Create {
                op,
                path: read(input)?,
                data: read(input)?,
                acl: read_first(input, ACL_ENTRIES_KEPT)?,
                flags: read(input)?,
                ttl_ms: if op == op::CREATE_TTL { read(input)? } else { 0 },
            }),
            op::DELETE => Request::Delete { path: read(input)?, version: read(input)? },
            op::EXISTS => Request::Exists { path: read(input)?, watch: read(input)? },
            op::GET_DATA => Request::GetData { path: read(input)?, watch: read(input)? },
            op::SET_DATA => Request::SetData { path: read(input)?, data: read(input)?, version: read(input)? },
            op::GET_ACL => Request::GetAcl { path: read(input)? },
            op::SET_ACL => {
                Request::SetAcl { path: read(input)?, acl: read_first(input, ACL_ENTRIES_KEPT)?, version: read(input)? }
            }
            op::GET_CHILDREN => Request::GetChildren { path: read(input)?, watch: read(input)? },
            op::GET_CHILDREN2 => Request::GetChildren2 { path: read(input)?, watch: read(input)? },
            op::SYNC => Request::Sync { path: read(input)? },
            op::PING => Request::Ping,
            op::CHECK => Request::Check { path: read(input)?, version: read(input)? },
            op::MULTI => Request::Multi(read_parts(input, IN_MULTI, MULTI_OPS_KEPT)?),
            op::MULTI_READ => Request::MultiRead(read_parts(input, IN_MULTI_READ, usize::MAX)?),
            op::CHECK_WATCHES => Request::CheckWatches { path: read(input)?, kind: read(input)? },
            op::REMOVE_WATCHES => Request::RemoveWatches { path: read(input)?, kind: read(input)? },
            op::AUTH => {
                let _kind: i32 = read(input)?;
                Request::Auth { scheme: read(input)?, credentials: read(input)? }
            }
            op::SET_WATCHES | op::SET_WATCHES2 => Request::SetWatches(Box::new(SetWatches {
                zxid: read(input)?,
                data: read(input)?,
                exist: read(input)?,
                child: read(input)?,
                persistent: if op == op::SET_WATCHES2 { read(input)? } else { Vec::new() },
                recursive: if op == op::SET_WATCHES2 { read(input)? } else { Vec::new() },
            })),
            op::SASL => Request::Sasl { token: read(input)? },
            op::GET_EPHEMERALS => Request::GetEphemerals { prefix: read(input)? },
            op::GET_ALL_CHILDREN_NUMBER => Request::GetAllChildrenNumber { path: read(input)? },
            op::ADD_WATCH => Request::AddWatch { path: read(input)?, mode: read(input)? },
            op::WHO_AM_I => Request::WhoAmI,
            op::CLOSE_SESSION => Request::CloseSession,
            _ => Request::Unknown { op },
        })
    }
}

fn list_bytes<T>(list: &Vec<T>, heap_bytes: impl Fn(&T) -> usize) -> usize {
    list.capacity() * size_of::<T>() + list.iter().map(heap_bytes).sum::<usize>()
}

fn read_parts(input: &mut &[u8], allowed: &[i32], kept: usize) -> Result<Vec<Request>, Malformed> {
    let mut parts = Vec::new();
    loop {
        match read(input)? {
            Part { done: true, .. } => return Ok(parts),
            Part { op, .. } if allowed.contains(&op) => {
                let part = Request::read_arguments(op, input)?;
                if parts.len() < kept {
                    parts.push(part);
                }
            }
            _ => return Err(Malformed("a multi can't contain this operation")),
        }
    }
}
