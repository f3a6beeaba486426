//! A connection that speaks HTTP/2.

use std::{
    future::{Future, poll_fn, ready},
    pin::pin,
    task::Poll,
};

use bytes::Bytes;
use h2::server::Builder;
use http::Request;
use ringfence_stopping::Stopping;
use tokio::time::timeout;
use tonic::Status;

use super::{
    Answers, Client,
    authority::Readable,
    calls::{Calls, Kind},
    exchange::{Answer, RequestBody, exchange},
    pings::Pings,
};
use crate::{
    Connection,
    limits::{
        CONNECTION_WINDOW_BYTES, HANDSHAKE_TIMEOUT, HEADER_BYTES_MAX, LASTING_CALLS_MAX, PENDING_RESETS_MAX,
        REQUESTS_OPEN_MAX, STREAM_WINDOW_BYTES, STREAMS_PER_CONNECTION_MAX,
    },
};

fn settings() -> Builder {
    let mut settings = Builder::new();
    settings
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .initial_window_size(STREAM_WINDOW_BYTES)
        .max_concurrent_streams(REQUESTS_OPEN_MAX)
        .max_pending_accept_reset_streams(PENDING_RESETS_MAX)
        .max_header_list_size(HEADER_BYTES_MAX);
    settings
}

fn too_many() -> Status {
    Status::resource_exhausted(format!(
        "{LASTING_CALLS_MAX} calls of this connection wait or are streams; open another one"
    ))
}

/// Serves an HTTP/2 connection until it ends. When the server closes, open calls may finish.
pub async fn run<C, F>(mut connection: Connection, answers: Answers<C>, closing: Stopping) -> Result<(), h2::Error>
where
    C: Fn(Request<RequestBody>) -> F + 'static,
    F: Future<Output = Answer> + Send + 'static,
{
    let (client, heard) = (Client::of(&connection), connection.last_heard());
    let mut http = tokio::select! {
        biased;
        () = closing.wait() => return Ok(()),
        begun = timeout(HANDSHAKE_TIMEOUT, settings().handshake::<_, Bytes>(Readable::new(connection))) => match begun {
            Ok(begun) => begun?,
            Err(_) => return Ok(()),
        },
    };
    let (mut calls, mut pings) = (Calls::default(), Pings::new(http.ping_pong(), heard));
    let (mut closes, mut ending) = (pin!(closing.wait()), false);
    poll_fn(|context| {
        if !ending && closes.as_mut().poll(context).is_ready() {
            ending = true;
            http.graceful_shutdown();
        }
        if pings.poll_gone(context).is_ready() {
            return Poll::Ready(Ok(()));
        }
        calls.take_turn();
        // Poll the calls first, so that their answers leave together.
        calls.go_on(context);
        loop {
            let mut any = false;
            loop {
                if calls.count(Kind::Short) >= STREAMS_PER_CONNECTION_MAX as usize {
                    // Further requests wait in `http`, which must keep reading and writing.
                    if http.poll_closed(context)?.is_ready() {
                        return Poll::Ready(Ok(()));
                    }
                    break;
                }
                let Poll::Ready(accepted) = http.poll_accept(context) else { break };
                let Some((request, respond)) = accepted.transpose()? else { return Poll::Ready(Ok(())) };
                any = true;
                match answers.kind(&request) {
                    Kind::Lasting if calls.count(Kind::Lasting) >= LASTING_CALLS_MAX => {
                        calls.add(Kind::Short, exchange(respond, ready(Answer::Unary(Err(too_many())))));
                    }
                    kind => {
                        let answer = answers.answer(request.map(RequestBody::new), &client);
                        calls.add(kind, exchange(respond, answer));
                    }
                }
            }
            if !any {
                return Poll::Pending;
            }
            calls.go_on(context);
        }
    })
    .await
}
