//! Replies and events.

use bytes::{Bytes, BytesMut};

use crate::constants::{code, op, xid};
use crate::frame::{Field, Malformed, framed, put, read};
use crate::records::{Acl, Event, Id, Part, Stat};

/// A server's message after the handshake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    pub xid: i32,
    pub zxid: i64,
    /// The response, or an error code from [`code`].
    pub result: Result<Response, i32>,
}

/// The content of a successful reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    /// The response to every operation that returns nothing.
    Empty,
    /// The response to `create` and `sync`.
    Path(String),
    /// The response to `create2`, `createContainer` and `createTTL`.
    Created(String, Stat),
    /// The response to `exists`, `setData` and `setACL`.
    Stat(Stat),
    /// The response to `getData`.
    Data(Option<Bytes>, Stat),
    /// The response to `getACL`.
    Acl(Vec<Acl>, Stat),
    /// The response to `getChildren` (names) and `getEphemerals` (paths).
    Children(Vec<String>),
    /// The response to `getChildren2`.
    Children2(Vec<String>, Stat),
    /// The response to `getAllChildrenNumber`. `addWatch` also answers with a number, always 0.
    Number(i32),
    /// The response to `whoAmI`.
    Ids(Vec<Id>),
    /// The response to one step of a SASL login.
    Token(Bytes),
    /// The response to `multi`, even a failed one, and to `multiRead`.
    Multi(Vec<OpResult>),
    /// A watch event, which answers no request.
    Event(Event),
}

/// One part of a multi's reply: the operation and its response, or an error code. If a multi fails,
/// every part has a code: `OK` before the failed operation, the actual error for that operation,
/// and `ROLLED_BACK` after it.
pub type OpResult = Result<(i32, Response), i32>;

impl Reply {
    /// Appends the reply to `out`, as one frame.
    pub fn encode(&self, out: &mut BytesMut) {
        framed(out, |out| match &self.result {
            Ok(response) => {
                put!(out, self.xid, self.zxid, code::OK);
                response.write(out);
            }
            Err(code) => put!(out, self.xid, self.zxid, code),
        });
    }

    /// Appends the frame of a failed SASL login. The frame includes a null token, because Java's
    /// client reads a token even after an error, and reconnects for ever if the field is missing.
    pub fn encode_sasl_failure(xid: i32, zxid: i64, out: &mut BytesMut) {
        framed(out, |out| put!(out, xid, zxid, code::AUTH_FAILED, None::<Bytes>));
    }

    /// Decodes the body of a frame. `op` is the operation of the oldest unanswered request. It is
    /// ignored for the messages with a fixed [`xid`], such as events and replies to pings.
    pub fn decode(mut body: &[u8], op: i32) -> Result<Reply, Malformed> {
        let input = &mut body;
        let (xid, zxid, code) = (read(input)?, read(input)?, read(input)?);
        let result = match (code, xid) {
            (code::OK, xid::EVENT) => Ok(Response::Event(read(input)?)),
            (code::OK, xid::PING | xid::AUTH | xid::SET_WATCHES) => Ok(Response::Empty),
            (code::OK, _) if matches!(op, op::MULTI | op::MULTI_READ) => Ok(Response::Multi(read_results(input)?)),
            (code::OK, _) => Ok(Response::read(op, input)?),
            _ => Err(code),
        };
        Ok(Reply { xid, zxid, result })
    }
}

impl Response {
    fn write(&self, out: &mut BytesMut) {
        match self {
            Response::Empty => {}
            Response::Path(path) => put!(out, path),
            Response::Created(path, stat) => put!(out, path, stat),
            Response::Stat(stat) => put!(out, stat),
            Response::Data(data, stat) => put!(out, data, stat),
            Response::Acl(acl, stat) => put!(out, acl, stat),
            Response::Children(names) => put!(out, names),
            Response::Children2(names, stat) => put!(out, names, stat),
            Response::Number(number) => put!(out, number),
            Response::Ids(ids) => put!(out, ids),
            Response::Token(token) => put!(out, token),
            Response::Event(event) => put!(out, event),
            Response::Multi(results) => {
                for result in results {
                    match result {
                        Ok((op, response)) => {
                            put!(out, Part { op: *op, done: false, code: code::OK });
                            response.write(out);
                        }
                        Err(code) => put!(out, Part { op: op::ERROR, done: false, code: *code }, code),
                    }
                }
                put!(out, Part::END);
            }
        }
    }

    fn read(op: i32, input: &mut &[u8]) -> Result<Response, Malformed> {
        Ok(match op {
            op::CREATE | op::SYNC => Response::Path(read(input)?),
            op::CREATE2 | op::CREATE_CONTAINER | op::CREATE_TTL => Response::Created(read(input)?, read(input)?),
            op::EXISTS | op::SET_DATA | op::SET_ACL => Response::Stat(read(input)?),
            op::GET_DATA => Response::Data(read(input)?, read(input)?),
            op::GET_ACL => Response::Acl(read(input)?, read(input)?),
            op::GET_CHILDREN | op::GET_EPHEMERALS => Response::Children(read(input)?),
            op::GET_CHILDREN2 => Response::Children2(read(input)?, read(input)?),
            op::GET_ALL_CHILDREN_NUMBER | op::ADD_WATCH => Response::Number(read(input)?),
            op::WHO_AM_I => Response::Ids(read(input)?),
            op::SASL => Response::Token(read(input)?),
            _ => Response::Empty,
        })
    }
}

fn read_results(input: &mut &[u8]) -> Result<Vec<OpResult>, Malformed> {
    let mut results = Vec::new();
    loop {
        match read(input)? {
            Part { done: true, .. } => return Ok(results),
            Part { op: op::ERROR, .. } => results.push(Err(read(input)?)),
            Part { op, .. } => results.push(Ok((op, Response::read(op, input)?))),
        }
    }
}
