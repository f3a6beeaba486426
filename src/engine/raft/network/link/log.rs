//! The replication stream over a link. The leader sends `AppendRequest` frames, and the follower
//! returns `LinkAnswer` frames.
//!
//! The messages and the end of the stream mean the same as over gRPC: [`crate::network::append`]
//! and the peer service see no difference.

use futures::{Stream, StreamExt};
use ringfence_link::Wire;
use ringfence_proto::peer as pb;
use tonic::Status;

use super::{frames, status};

/// Sends the requests and returns the stream of answers, which ends after the first error.
pub fn carry<W: Wire>(
    wire: W,
    messages: impl Stream<Item = pb::AppendRequest> + Send + Unpin,
) -> impl Stream<Item = Result<pb::AppendResponse, Status>> + Send {
    use pb::link_answer::Answer;
    ringfence_link::carry(wire, frames(), messages).map(|answer: Result<pb::LinkAnswer, Status>| match answer?.answer {
        Some(Answer::Response(response)) => Ok(response),
        Some(Answer::End(end)) => Err(status(end)),
        None => Err(Status::unimplemented("the answer comes from a newer version")),
    })
}
