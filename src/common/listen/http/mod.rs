//! Serves the client port's HTTP connections, over HTTP/1.1 or HTTP/2. Each connection runs all of
//! its calls in one task, by which the service's memory budgets recognize it.
//!
//! Requests with gRPC's content type go to `calls`. All other requests go to a router, to which
//! [the protocols add their routes](Answers::requests).
//!
//! `hyper` speaks both versions. An HTTP/2 request passes `admission` before its handler starts.
//! [Unary] calls bypass the routers and codecs that only streams need. For this fast path, each
//! protocol has a table of its frequent unary calls.
//!
//! [Unary]: unary::Unary

mod admission;
mod answer;
mod authority;
mod connection;
mod idle;
mod request;
pub mod unary;

use std::{future::Future, pin::pin};

use futures::{StreamExt, stream::Stream};
use http::Request;
use ringfence_stopping::Stopping;
use ringfence_tls::HTTP;
use tokio::task::JoinSet;

use self::admission::Shared;
pub use self::{
    admission::Kind,
    answer::Answer,
    connection::{Answers, Identify},
    request::RequestBody,
};
pub use crate::budget::is_overloaded;
use crate::{Connection, limits::SILENCE_MAX};

/// The first bytes from an HTTP/2 client. No HTTP/1.1 method begins with them.
const BEGINNING: &[u8] = b"PRI";

/// Accepts and serves connections until `closing` is raised. After that, accepts no more
/// connections or calls, and returns when the open connections have ended. Dropping the future
/// closes them at once. The callback `link` serves each connection that is a
/// [link](Connection::is_link).
pub async fn serve<C, F, L>(
    incoming: impl Stream<Item = std::io::Result<Connection>>,
    answers: Answers<C>,
    link: impl Fn(Connection, Stopping) -> L,
    closing: Stopping,
) where
    C: Fn(Request<RequestBody>) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Answer> + Send + 'static,
    L: Future<Output = ()> + Send + 'static,
{
    let (mut connections, shared) = (JoinSet::new(), Shared::new());
    {
        let mut incoming = pin!(incoming);
        loop {
            let accepted = tokio::select! {
                biased;
                () = closing.wait() => break,
                Some(_) = connections.join_next() => continue,
                accepted = incoming.next() => accepted,
            };
            accepted.iter().flatten().for_each(Connection::bound_unsent);
            match accepted {
                Some(Ok(connection)) if connection.is_link() => {
                    connections.spawn(link(connection, closing.clone()));
                }
                Some(Ok(connection)) => {
                    connections.spawn(run(connection, answers.clone(), shared.clone(), closing.clone()));
                }
                Some(Err(error)) => tracing::debug!(%error, "a connection couldn't be established"),
                None => break,
            }
        }
        // Leaving this block drops `incoming`, which closes the port while the open calls finish.
    }
    while connections.join_next().await.is_some() {}
}

/// Serves one connection until it ends.
async fn run<C, F>(mut connection: Connection, answers: Answers<C>, shared: Shared, closing: Stopping)
where
    C: Fn(Request<RequestBody>) -> F + Send + Sync + 'static,
    F: Future<Output = Answer> + Send + 'static,
{
    connection.watch_over(SILENCE_MAX);
    let ended: Result<(), axum::BoxError> = match speaks_http2(&mut connection).await {
        Ok(true) => connection::run(connection, answers, shared, closing).await.map_err(Into::into),
        Ok(false) => connection::run_http1(connection, answers, closing).await,
        Err(error) => Err(error.into()),
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "a connection ended");
    }
}

/// Detects HTTP/2 by ALPN, or else by the first bytes. ALPN comes first, because a client that has
/// negotiated HTTP/2 may wait for the server to speak.
async fn speaks_http2(connection: &mut Connection) -> std::io::Result<bool> {
    match connection.alpn() {
        Some(agreed) => Ok(agreed == HTTP),
        None => connection.begins_with(BEGINNING).await,
    }
}
