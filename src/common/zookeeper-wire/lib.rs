//! Encodes and decodes the messages of ZooKeeper's client protocol, in both directions. No I/O.
//!
//! Every message travels in a frame: its length as a big-endian `i32`, then its body. Each `encode`
//! appends a whole frame to a buffer. Each `decode` takes a body, which [`take_frame`] or
//! [`peek_frame`] finds in the received bytes.
//!
//! A client sends a [`ConnectRequest`] and reads a [`ConnectResponse`]. Then it sends [`Request`]s,
//! each with a number of its choice, the *xid*. The server sends [`Reply`]s in the same order, and
//! events between them. A reply doesn't name its operation, so the client must remember it.

mod constants;
mod frame;
mod records;
mod reply;
mod request;

pub use constants::{code, event, flags, op, perms, watch_mode, watch_type, xid};
pub use frame::{FRAME_BYTES_MAX, Malformed, peek_frame, take_frame};
pub use records::{Acl, ConnectRequest, ConnectResponse, Event, Id, Stat};
pub use reply::{OpResult, Reply, Response};
pub use request::{Create, Request, SetWatches};
