//! The ports for Redis' clients, with and without TLS.

use std::{net::SocketAddr, sync::Arc};

use futures::{FutureExt as _, future::BoxFuture};
use ringfence_listen::Incoming;
use ringfence_redis::Shared;
use ringfence_replica::{Replica, Stopping};
use ringfence_service::members::Members;

use crate::{config::Settings, port::Backend};

/// Creates the state that both ports share.
pub fn shared(settings: &Settings, replica: &Arc<Replica>, members: &Members) -> Arc<Shared> {
    Shared::new(settings.redis.clone(), &settings.cluster, settings.node.id, replica.clone(), members.clone())
}

/// Returns the Redis addresses to advertise, without and with TLS. If a port listens on the client
/// port's IP or on all addresses, the advertised host is taken from `client_address`.
pub fn addresses(settings: &Settings) -> [String; 2] {
    let host = settings.node.client_address.rsplit_once(':').map_or("", |(host, _)| host);
    let address = |listen: SocketAddr| match listen.ip() {
        ip if ip.is_unspecified() || ip == settings.client_listen.ip() => format!("{host}:{}", listen.port()),
        _ => listen.to_string(),
    };
    [settings.redis.listen, settings.redis.tls_listen].map(|listen| listen.map(address).unwrap_or_default())
}

/// Accepts connections until `closing` fires. Then waits for the open connections, which answer the
/// commands that they have begun, and close.
#[cfg(not(madsim))]
pub fn serve<const TLS: bool>(incoming: Incoming, backend: &Backend<'_>, closing: Stopping) -> BoxFuture<'static, ()> {
    use futures::StreamExt as _;

    let (shared, callers) = (backend.redis.clone(), backend.callers.clone());
    let (open, mut all_closed) = tokio::sync::mpsc::channel::<()>(1);
    let accept = move |connection: std::io::Result<ringfence_listen::Connection>| {
        if let Ok(connection) = connection {
            // A subscriber is never idle, so only the kernel can tell that its machine is gone.
            connection.watch_over(ringfence_listen::limits::SILENCE_MAX);
            let service = crate::callers::connected(&callers, &connection);
            let open = open.clone();
            ringfence_replica::spawn(
                ringfence_redis::serve(shared.clone(), service, connection, TLS).map(move |()| drop(open)),
            );
        }
        std::future::ready(())
    };
    Box::pin(async move {
        incoming.take_until(async move { closing.wait().await }).for_each(accept).await;
        all_closed.recv().await;
    })
}

/// Serves the port until `closing` fires. Simulated connections have no certificate.
#[cfg(madsim)]
pub fn serve<const TLS: bool>(incoming: Incoming, backend: &Backend<'_>, closing: Stopping) -> BoxFuture<'static, ()> {
    let (shared, service) = (backend.redis.clone(), backend.callers.anonymous().clone());
    let serve = move |connection, _| ringfence_redis::serve(shared.clone(), service.clone(), connection, TLS);
    incoming.serve(serve, closing).boxed()
}
