//! Serves clients' links, which carry frequent calls and watches without gRPC; see
//! [`ringfence_link`].

use std::io;

use ringfence_link::{Kind, TcpStream, bound_unread, preface, watch_over};
use ringfence_listen::{
    Connection,
    limits::{HANDSHAKE_TIMEOUT, SHORT_SILENCE_MAX},
};
use ringfence_replica::Stopping;
use ringfence_service::{Patience, Service};
use tokio::time::timeout;

use crate::{
    cluster::Cluster,
    frontend::Frontend,
    limits::{LINK_UNREAD_BYTES, LINK_UNREAD_MAX},
    pipeline::Pipeline,
};

const KINDS: [Kind; 4] = [Kind::Calls, Kind::Watches, Kind::CallsWithToken, Kind::WatchesWithToken];

/// Serves a client's link, from its handshake until the link ends. `identify` returns the service
/// for the client's token, if any. `closing` aborts a handshake that is in progress, but not an
/// established link.
pub async fn serve(
    identify: impl Fn(Option<&str>) -> Service + Send + Sync + 'static,
    cluster: Cluster,
    mut connection: Connection,
    closing: Stopping,
) {
    let agreed = tokio::select! {
        biased;
        () = closing.wait() => return,
        agreed = timeout(HANDSHAKE_TIMEOUT, shake_hands(&mut connection)) => agreed,
    };
    let (kind, token) = match agreed {
        Ok(Ok(Some(agreed))) => agreed,
        Ok(Ok(None)) => return tracing::debug!("refused a link of a kind that clients may not open"),
        Ok(Err(error)) => return tracing::debug!(%error, "the link's handshake failed"),
        Err(_) => return tracing::debug!("the link's handshake timed out"),
    };
    if let Err(error) = prepare(connection.tcp(), kind) {
        return tracing::debug!(%error, "can't set up the link's socket");
    }
    let service = identify(token.as_deref());
    let connection = service.meter().follow(connection);
    if kind == Kind::Watches {
        return Patience::NONE.scope(Frontend { service }.serve_watches(connection)).await;
    }
    let mut pipeline = Pipeline::new(&service, cluster.asked(service.clone()));
    // The service checks an accepted token at each call. A rejected one may yet become valid, as
    // when its issuer's new key arrives.
    if token.is_some() && service.meter().is_for_rejected() {
        pipeline = pipeline.identifying(move || identify(token.as_deref()));
    }
    pipeline.serve(connection).await;
}

/// Returns `Calls` or `Watches`, and the client's token.
async fn shake_hands(connection: &mut Connection) -> io::Result<Option<(Kind, Option<String>)>> {
    let kind = match preface::agree(connection, &KINDS).await? {
        Some(Kind::CallsWithToken) => Kind::Calls,
        Some(Kind::WatchesWithToken) => Kind::Watches,
        other => return Ok(other.map(|kind| (kind, None))),
    };
    Ok(Some((kind, Some(preface::read_token(connection).await?))))
}

/// Sets the socket options that limit the cost of a client that stops reading or disappears.
fn prepare(stream: &TcpStream, kind: Kind) -> io::Result<()> {
    if kind != Kind::Watches {
        return watch_over(stream, SHORT_SILENCE_MAX);
    }
    bound_unread(stream, LINK_UNREAD_BYTES)?;
    watch_over(stream, LINK_UNREAD_MAX)
}
