//! For the simulation: cancels a call's handler when the caller leaves or the deadline passes, as
//! tonic's real transport does.

use std::{
    any::Any,
    task::{Context, Poll},
};

use futures::{Stream, StreamExt as _, stream::BoxStream};
use ringfence_probes::{callers::Line, delays::linger, hooks::READER_MS};
use tonic::{
    Request, Response, Status,
    codegen::{BoxFuture, BoxMessageStream, RequestExt as _, Service, http::uri::PathAndQuery},
    transport::NamedService,
};

use crate::limits::SHORT_SILENCE_MAX;

/// Reports each message of a call on a link to the simulation.
pub fn noted<M: Any>(
    path: &'static str,
    requests: impl Stream<Item = Result<M, Status>> + Send + 'static,
) -> BoxStream<'static, Result<M, Status>> {
    let note = move |message: &Result<M, Status>| {
        if let Ok(message) = message {
            ringfence_probes::hooks::received(path, message);
        }
    };
    requests.inspect(note).boxed()
}

/// Stands in for flow control, which the simulated transport lacks.
fn read_slowly(messages: BoxMessageStream) -> BoxMessageStream {
    Box::pin(futures::stream::unfold(messages, |mut messages| async move {
        linger(READER_MS).await;
        Some((messages.next().await?, messages))
    }))
}

/// A service whose handlers are dropped when their caller stops waiting.
pub struct Attended<S> {
    /// The service.
    pub service: S,
    /// The error for a caller whose deadline has passed.
    pub late: fn() -> Status,
}

impl<S: NamedService> NamedService for Attended<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Service<(PathAndQuery, Request<BoxMessageStream>)> for Attended<S>
where
    S: Service<
            (PathAndQuery, Request<BoxMessageStream>),
            Response = Response<BoxMessageStream>,
            Error = Status,
            Future = BoxFuture<Response<BoxMessageStream>, Status>,
        >,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = S::Future;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Status>> {
        self.service.poll_ready(context)
    }

    fn call(&mut self, (path, request): (PathAndQuery, Request<BoxMessageStream>)) -> Self::Future {
        let caller = request.extensions().get::<Line>().cloned();
        let (time, late) = (request.timeout(), self.late);
        let called = path.clone();
        let request = request.map(|messages| {
            let received = messages.inspect(move |message| {
                if let Ok(message) = message {
                    ringfence_probes::hooks::received(called.path(), &**message);
                }
            });
            Box::pin(received) as BoxMessageStream
        });
        let is_watch = path.path().ends_with("/Watch");
        let answer = self.service.call((path, request));
        if is_watch {
            return Box::pin(async move { Ok(answer.await?.map(read_slowly)) });
        }
        // Only unary calls carry a `Caller`. For streams, the simulated transport itself reports
        // cancellation.
        let Some(caller) = caller else { return answer };
        // A simulated run would end before the real transport's `SILENCE_MAX`.
        let attended = caller.attend(SHORT_SILENCE_MAX, answer);
        Box::pin(async move {
            let answer = match time {
                Some(time) => tokio::time::timeout(time, attended).await.map_err(|_| late())?,
                None => attended.await,
            };
            answer.unwrap_or_else(|| Err(Status::cancelled("the client no longer waits for the answer")))
        })
    }
}
