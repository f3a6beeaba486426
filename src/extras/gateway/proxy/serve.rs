//! Runs a gateway's listeners and background tasks, and shuts them down gracefully.

use std::sync::{Arc, atomic::Ordering};

use futures::future::{OptionFuture, join5};
use http::Request;
use hyper::body::Incoming;
use ringfence_tls::Acceptor;
use tokio::{net::TcpListener, time::sleep};

use super::{Gateway, GatewayOptions, access_log::AccessLog, admin, listen};

impl Gateway {
    /// Serves requests on `listener` until `stop` completes. On `admin`, it serves health, metrics
    /// and instance lists. Each new problem, such as an unreadable route, is passed to `warn`.
    pub async fn serve(
        self,
        listener: TcpListener,
        admin: Option<TcpListener>,
        warn: impl Fn(&str),
        stop: impl Future<Output = ()>,
    ) {
        let gateway = Arc::new(self);
        let GatewayOptions { tls, grace, issuer, .. } = &gateway.options;
        let (proxy, for_admin) = (gateway.clone(), gateway.clone());
        let answer = move |request, peer| proxy.clone().answer(request, peer);
        let answer_admin = move |request: Request<Incoming>| admin::answer(&request, &for_admin);
        let admin = admin.map(|admin| listen::serve_monitors(admin, answer_admin));
        let keys = gateway.key_url.as_ref().zip(issuer.as_ref()).map(|(url, issuer)| url.follow(issuer));
        let background = join5(
            gateway.follow_routes(warn),
            gateway.consumers.maintain(),
            OptionFuture::from(keys),
            OptionFuture::from(admin),
            OptionFuture::from(tls.clone().map(Acceptor::keep)),
        );
        let drained = async {
            stop.await;
            gateway.is_stopping.store(true, Ordering::Relaxed);
            sleep(gateway.drain).await;
        };
        tokio::select! {
            biased;
            _ = background => {}
            () = listen::serve(listener, tls.clone(), answer, drained, *grace) => {}
        }
        gateway.table().close().await;
        OptionFuture::from(gateway.log.as_ref().map(AccessLog::flush)).await;
    }
}
