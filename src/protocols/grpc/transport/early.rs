//! Sends a response's headers as soon as its [write is under way](Underway), before the outcome is
//! known. gRPC libraries never retry a call whose response has begun, so the write isn't sent
//! twice.

use std::{future::poll_fn, task::Poll};

use futures::future::BoxFuture;
use ringfence_listen::http::{Answer, unary::Outcome};
use ringfence_service::Underway;

/// Returns the answer, or starts the response early once the write is under way.
pub async fn begin(underway: Underway, mut outcome: BoxFuture<'static, Outcome>) -> Answer {
    let ended = poll_fn(|context| match outcome.as_mut().poll(context) {
        // No waker is needed for the `underway` flag: only the handler sets it, and the handler was
        // just polled.
        Poll::Pending if underway.has_begun() => Poll::Ready(None),
        ended => ended.map(Some),
    });
    match ended.await {
        Some(outcome) => Answer::Unary(outcome),
        None => Answer::Begun(outcome),
    }
}
