//! Links are a lightweight framed transport between members; see [`ringfence_link`].
//!
//! Links exist because gRPC costs as much CPU as consensus itself when a single client sends one
//! write at a time. [`log`] carries the replication stream, and [`asks`] carries the frequent
//! calls. All other calls use gRPC.

pub mod asks;
pub mod log;
#[cfg(test)]
mod tests;

use ringfence_link::Frames;
use ringfence_proto::peer as pb;
use tonic::{Code, Status};

use super::convert::{is_disk_full, mark_disk_full};

use super::MESSAGE_BYTES_MAX;

pub const fn frames<Sent, Come>() -> Frames<Sent, Come> {
    Frames::new(MESSAGE_BYTES_MAX)
}

/// Encodes a status as a link's final message, or as the answer to a failed call.
pub fn end(status: &Status) -> pb::LinkEnd {
    pb::LinkEnd {
        code: i32::from(status.code()),
        message: status.message().to_owned(),
        disk_full: is_disk_full(status),
    }
}

/// Decodes a status that [`end`] encoded.
fn status(end: pb::LinkEnd) -> Status {
    let status = Status::new(Code::from_i32(end.code), end.message);
    if end.disk_full { mark_disk_full(status) } else { status }
}
