//! The replication stream over a link. The leader sends `AppendRequest` frames, and the follower
//! returns `LinkAnswer` frames.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    task::{Poll, ready},
};

use futures::{Stream, StreamExt, stream::poll_fn};
use ringfence_link::Wire;
use ringfence_proto::peer as pb;
use tonic::Status;

use super::{frames, status};

/// Sends the requests and returns the stream of answers, which ends after the first error.
///
/// The link stays open in both directions until the last answer has arrived, because some proxies
/// close both when one ends.
pub fn carry<W: Wire>(
    wire: W,
    mut requests: impl Stream<Item = pb::AppendRequest> + Send + Unpin,
) -> impl Stream<Item = Result<pb::AppendResponse, Status>> + Send {
    use pb::link_answer::Answer;
    // Counts the unanswered requests, plus one while more may follow.
    let awaited = Arc::new(AtomicUsize::new(1));
    let (sent, mut has_ended) = (awaited.clone(), false);
    let requests = poll_fn(move |context| {
        if !has_ended {
            if let Some(request) = ready!(requests.poll_next_unpin(context)) {
                sent.fetch_add(1, Ordering::Relaxed);
                return Poll::Ready(Some(request));
            }
            has_ended = true;
            sent.fetch_sub(1, Ordering::Relaxed);
        }
        Poll::Pending
    });
    let mut link = ringfence_link::carry(wire, frames::<_, pb::LinkAnswer>(), requests);
    let answers = poll_fn(move |context| match link.poll_next_unpin(context) {
        Poll::Pending if awaited.load(Ordering::Relaxed) == 0 => Poll::Ready(None),
        Poll::Pending => Poll::Pending,
        Poll::Ready(answer) => {
            awaited.fetch_sub(1, Ordering::Relaxed);
            Poll::Ready(answer)
        }
    });
    answers.map(|answer| match answer?.answer {
        Some(Answer::Response(response)) => Ok(response),
        Some(Answer::End(end)) => Err(status(end)),
        None => Err(Status::unimplemented("the answer comes from a newer version")),
    })
}
