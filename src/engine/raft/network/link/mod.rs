//! Links between members, see [`ringfence_link`].
//!
//! Where one client waits for each entry, gRPC costs the processors as much as the consensus.
//! [`log`] carries the log's stream, [`asks`] the calls that are made all the time. Everything else
//! stays with gRPC, and so do these with a member of a version before links.

pub mod asks;
pub mod log;
pub mod serving;
#[cfg(test)]
mod tests;

use std::time::Duration;

use ringfence_link::Frames;
use ringfence_proto::peer as pb;
use tonic::{Code, Status};

use super::MESSAGE_BYTES_MAX;

/// The silence after which a connection to a vanished machine is closed. Nothing else would close
/// it.
pub const SILENCE_MAX: Duration = Duration::from_secs(4);

/// Messages between members.
const fn frames<Sent, Come>() -> Frames<Sent, Come> {
    Frames::new(MESSAGE_BYTES_MAX)
}

/// Encodes a status as a link's final message, or as the answer to a failed call.
fn end(status: &Status) -> pb::LinkEnd {
    pb::LinkEnd { code: i32::from(status.code()), message: status.message().to_owned() }
}

/// Decodes a status that [`end`] encoded.
fn status(end: pb::LinkEnd) -> Status {
    Status::new(Code::from_i32(end.code), end.message)
}
