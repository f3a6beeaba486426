//! The gateway: forwards HTTP requests to upstreams, by routes that are stored in the cluster.
//!
//! `listen` accepts a request, and `table` finds its `route`. `cors` answers preflights and the
//! issuer checks the token. `forward` has the upstream admit the call, and sends it with new
//! `headers`; `bodies` streams both ways. `refusal` words the gateway's own answers, and `lists`
//! serves the second port.

mod bodies;
mod cors;
mod forward;
mod headers;
mod listen;
mod lists;
mod refusal;
mod route;
mod table;

use std::{collections::BTreeSet, net::IpAddr, sync::Arc, time::Duration};

use http::{HeaderMap, Request, Response, StatusCode, header::AUTHORIZATION};
use hyper::body::Incoming;
use parking_lot::RwLock;
use ringfence_client::Client;
use ringfence_jwt::Issuer;
use ringfence_patterns::{Result, View};
use ringfence_tls::Acceptor;
use tokio::{net::TcpListener, time::timeout};

pub use self::route::{Route, Routes};
use self::{
    forward::Call,
    headers::Caller,
    refusal::Refusal,
    table::{Active, Stored, Table},
};
use crate::outgoing::{Body, HttpClient};

/// The settings of one gateway process. Everything that gateways share is in the routes.
pub struct GatewayOptions {
    /// Verifies tokens. Without it, routes that require one refuse all requests.
    pub issuer: Option<Issuer>,
    /// Serves HTTPS instead of HTTP.
    pub tls: Option<Acceptor>,
    /// Keeps the forwarding headers of requests, because a trusted proxy has set them.
    pub behind_proxy: bool,
    /// Prefers the instances in this zone.
    pub zone: Option<String>,
    /// How long a dead gateway keeps its share of the limits.
    pub ttl: Duration,
    /// How long requests may take to finish when the gateway stops.
    pub grace: Duration,
}

/// A gateway with its routes.
pub struct Gateway {
    client: Client,
    options: GatewayOptions,
    routes: View<Stored>,
    table: RwLock<Arc<Table>>,
    http: HttpClient,
}

impl Gateway {
    /// Loads the routes of the gateway `name`.
    ///
    /// # Errors
    /// An invalid name, or a cluster that is unreachable or refuses the watch.
    pub async fn open(client: &Client, name: &str, options: GatewayOptions) -> Result<Self> {
        let stored = Routes::of(client, name)?;
        let routes = View::open(client, stored.prefix().to_owned(), move |kv| Stored::read(&stored, &kv.value)).await?;
        let gateway =
            Self { client: client.clone(), options, routes, table: RwLock::default(), http: HttpClient::new() };
        gateway.update();
        Ok(gateway)
    }

    /// Serves requests on `listener`, and health and lists on `admin`, until `stop` is ready. It
    /// passes each new problem, such as an unreadable route, to `warn`.
    pub async fn serve(
        self,
        listener: TcpListener,
        admin: Option<TcpListener>,
        warn: impl Fn(&str),
        stop: impl Future<Output = ()>,
    ) {
        let gateway = Arc::new(self);
        let GatewayOptions { tls, grace, .. } = &gateway.options;
        let (proxy, lister) = (gateway.clone(), gateway.clone());
        let answer = move |request, peer| proxy.clone().answer(request, peer);
        let list = move |request: Request<Incoming>, _| {
            std::future::ready(lists::answer(&request, &lister.table(), &lister.problems()))
        };
        let lists = admin.map(|admin| listen::serve(admin, None, list, std::future::pending(), *grace));
        let beside = futures::future::join3(
            gateway.follow_routes(warn),
            futures::future::OptionFuture::from(lists),
            futures::future::OptionFuture::from(tls.clone().map(Acceptor::keep)),
        );
        tokio::select! {
            biased;
            _ = beside => {}
            () = listen::serve(listener, tls.clone(), answer, stop, *grace) => {}
        }
        gateway.table().close().await;
    }

    fn table(&self) -> Arc<Table> {
        self.table.read().clone()
    }

    fn update(&self) {
        let table = self.table().renewed(self.routes.entries(), |target| {
            let upstream = target.builder(&self.client).ttl(self.options.ttl);
            match &self.options.zone {
                Some(zone) => upstream.zone(zone).start(),
                None => upstream.start(),
            }
        });
        *self.table.write() = Arc::new(table);
    }

    async fn follow_routes(&self, warn: impl Fn(&str)) {
        let (mut routes, mut reported) = (self.routes.clone(), BTreeSet::new());
        loop {
            if timeout(Duration::from_secs(1), routes.changed()).await.is_ok() {
                self.update();
            }
            let problems = self.problems();
            problems.difference(&reported).for_each(|problem| warn(problem));
            reported = problems;
        }
    }

    fn problems(&self) -> BTreeSet<String> {
        let mut problems = self.table().problems(self.options.issuer.is_some());
        let unreadable = self.routes.unreadable().into_iter();
        problems.extend(unreadable.map(|(name, why)| format!("the route {name:?} is ignored: {why}")));
        if self.routes.behind().is_some() {
            let lasting = self.routes.error().filter(|error| !error.is_transient());
            let why = lasting.map_or("the cluster is unreachable".to_owned(), |error| error.to_string());
            problems.insert(format!("the last known routes stay in use: {why}"));
        }
        problems
    }

    async fn answer(self: Arc<Self>, request: Request<Incoming>, peer: IpAddr) -> Response<Body> {
        let active = match self.table().find(&request) {
            Ok(active) => active,
            Err(refusal) => return refusal.into_response(),
        };
        let origin = request.headers().get(http::header::ORIGIN).cloned();
        let response = match cors::preflight(&active.route, &request) {
            Some(response) => response,
            None => self.forward(&active, request, peer).await,
        };
        let mut response = response.unwrap_or_else(Refusal::into_response);
        cors::allow(&active.route, origin, response.headers_mut());
        response
    }

    async fn forward(
        &self,
        active: &Active,
        request: Request<Incoming>,
        peer: IpAddr,
    ) -> Result<Response<Body>, Refusal> {
        let subject = active.route.jwt.then(|| self.subject(request.headers())).transpose()?;
        let caller =
            Caller { peer, subject, uses_tls: self.options.tls.is_some(), is_proxy: self.options.behind_proxy };
        Call::prepare(&self.http, active, request, &caller).await?.send().await
    }

    fn subject(&self, headers: &HeaderMap) -> Result<String, Refusal> {
        let Some(issuer) = &self.options.issuer else {
            let message = "this route needs a token, and the gateway has no keys to verify it";
            return Err(Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "NO_JWT_KEYS", message));
        };
        let unauthorized = |why: &str| Refusal::new(StatusCode::UNAUTHORIZED, "UNAUTHORIZED", why);
        // With a second header, the service might read a token that wasn't verified.
        let only = headers.get(AUTHORIZATION).filter(|_| headers.get_all(AUTHORIZATION).iter().count() == 1);
        match only.and_then(|value| value.to_str().ok()?.split_once(' ')) {
            Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => {
                issuer.verify(token.trim()).map(|(subject, _)| subject).map_err(|why| unauthorized(&why))
            }
            _ => Err(unauthorized("this route needs one header `Authorization: Bearer TOKEN`")),
        }
    }
}
