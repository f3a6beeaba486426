//! Serves clients' links, which carry frequent calls and watches without gRPC; see
//! [`ringfence_link`].

use std::io;

use ringfence_link::{Kind, TcpStream, bound_unread, preface, watch_over};
use ringfence_listen::{
    Connection,
    limits::{HANDSHAKE_TIMEOUT, KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT},
};
use ringfence_replica::Stopping;
use ringfence_service::Service;
use tokio::time::timeout;

use crate::{
    cluster::Cluster,
    limits::{LINK_UNREAD_BYTES, LINK_UNREAD_MAX},
    pipeline::Pipeline,
    watch::Watch,
};

/// Serves a client's link, from its handshake until the link ends. `closing` aborts a handshake
/// that is in progress, but not an established link.
pub async fn serve(service: Service, cluster: Cluster, mut connection: Connection, closing: Stopping) {
    let agreed = tokio::select! {
        biased;
        () = closing.wait() => return,
        agreed = timeout(HANDSHAKE_TIMEOUT, preface::agree(&mut connection, &[Kind::Calls, Kind::Watches])) => agreed,
    };
    let kind = match agreed {
        Ok(Ok(Some(kind))) => kind,
        Ok(Ok(None)) => return tracing::debug!("refused a link of a kind that clients may not open"),
        Ok(Err(error)) => return tracing::debug!(%error, "the link's handshake failed"),
        Err(_) => return tracing::debug!("the link's handshake timed out"),
    };
    if let Err(error) = prepare(connection.tcp(), kind) {
        return tracing::debug!(%error, "can't set up the link's socket");
    }
    match kind {
        Kind::Watches => Watch::new(service).serve(connection).await,
        _ => Pipeline::new(&service, cluster.asked(service.clone())).serve(connection).await,
    }
}

/// Sets the socket options that limit the cost of a client that stops reading or disappears.
fn prepare(stream: &TcpStream, kind: Kind) -> io::Result<()> {
    if kind != Kind::Watches {
        return watch_over(stream, KEEPALIVE_INTERVAL + KEEPALIVE_TIMEOUT);
    }
    bound_unread(stream, LINK_UNREAD_BYTES)?;
    watch_over(stream, LINK_UNREAD_MAX)
}
