//! The ports for ZooKeeper's clients, with and without TLS.

use futures::{FutureExt as _, future::BoxFuture};
use ringfence_listen::Incoming;
use ringfence_replica::Stopping;

use crate::port::Backend;

/// Accepts connections until `closing` fires. Open connections close by themselves when the member
/// stops.
#[cfg(not(madsim))]
pub fn serve(incoming: Incoming, backend: &Backend<'_>, closing: Stopping) -> BoxFuture<'static, ()> {
    use futures::StreamExt as _;
    use ringfence_zookeeper::Certificate;

    let (frontend, callers) = (backend.zookeeper.clone(), backend.callers.clone());
    let accept = move |connection: std::io::Result<ringfence_listen::Connection>| {
        if let Ok(connection) = connection
            && let Ok(address) = connection.tcp().peer_addr()
        {
            let name = connection.certificate_name();
            let name = name.as_ref().map(|name| &*name.0);
            let subject = connection.certificate_subject();
            let certificate = subject.map(|subject| Certificate { subject, name: name.unwrap_or_default().to_owned() });
            let service = crate::callers::connected(&callers, &connection);
            ringfence_replica::spawn(ringfence_zookeeper::serve(
                frontend.clone(),
                service,
                connection,
                address,
                certificate.as_ref(),
            ));
        }
        std::future::ready(())
    };
    incoming.take_until(async move { closing.wait().await }).for_each(accept).boxed()
}

/// Serves the port until `closing` fires. Simulated connections have no address and no certificate.
#[cfg(madsim)]
pub fn serve(incoming: Incoming, backend: &Backend<'_>, closing: Stopping) -> BoxFuture<'static, ()> {
    let (frontend, service) = (backend.zookeeper.clone(), backend.callers.anonymous().clone());
    let address = std::net::SocketAddr::from(([127, 0, 0, 1], 0));
    let serve =
        move |connection, _| ringfence_zookeeper::serve(frontend.clone(), service.clone(), connection, address, None);
    incoming.serve(serve, closing).boxed()
}
