//! Encodes and decodes the messages of ZooKeeper's client protocol, in both directions. No I/O.
//!
//! Every message travels in a frame: its length as a big-endian `i32`, then its body. Each `encode`
//! appends a whole frame to a buffer. Each `decode` takes a body, which [`take_frame`] or
//! [`peek_frame`] finds in the received bytes.
//!
//! A client sends a [`ConnectRequest`] and reads a [`ConnectResponse`]. Then it sends [`Request`]s,
//! each with an id that the client chooses, called the *xid*. The server sends [`Reply`]s in the
//! order of the requests, and may send watch events in between. A reply doesn't say which operation
//! it answers, so the client must remember each request's operation.

mod constants;
mod frame;
mod records;
mod reply;
mod request;

pub use constants::{code, event, flags, op, perms, watch_mode, watch_type, xid};
pub use frame::{FRAME_BYTES_MAX, Malformed, peek_frame, take_frame};
pub use records::{Acl, ConnectRequest, ConnectResponse, Event, Id, Stat};
pub use reply::{OpResult, Reply, Response};
pub use request::{ACL_ENTRIES_KEPT, Create, MULTI_OPS_KEPT, Request, SetWatches};
