//! The gateway: forwards HTTP requests to upstreams, according to routes that are stored in the
//! cluster.
//!
//! A request passes through these modules:
//!
//! 1. `listen` accepts the request, and `routing` finds its route.
//! 2. `admission` runs the checks in `cors`, `tokens` and `consumers`, and tries the `cache`.
//! 3. `forward` gets a permit from the upstream and sends the request; `headers` edits its headers.
//! 4. `upload` and `bodies` stream the bodies, and `redirects` rewrites `Location` headers.
//!
//! `serve` runs the listeners, and `admin` serves the admin port. `refusal` builds the gateway's
//! own error responses. `exchange` records each request in `metrics` and `access_log`.

mod access_log;
mod admin;
mod admission;
mod bodies;
mod cache;
mod consumers;
mod cors;
mod exchange;
mod forward;
mod header_names;
mod headers;
pub(crate) mod listen;
mod metrics;
mod redirects;
mod refusal;
mod route_metrics;
mod routing;
mod serve;
mod tokens;
mod upload;

use std::{
    collections::BTreeSet,
    io::Write,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use http::Uri;
use parking_lot::RwLock;
use ringfence_client::Client;
use ringfence_jwt::Issuer;
use ringfence_patterns::{Error, Result, View};
use ringfence_tls::Acceptor;
use tokio::time::timeout;

pub use self::routing::{Route, RouteRecord, Routes, fuzzing};
use self::{
    access_log::AccessLog,
    cache::Cache,
    consumers::Consumers,
    route_metrics::RouteMetrics,
    routing::{Stored, Table},
    tokens::KeyUrl,
};
use crate::outgoing::HttpClient;

/// The settings of one gateway process. Settings that all gateways share are stored in the routes
/// instead.
pub struct GatewayOptions {
    /// Verifies tokens. Without it, routes that require a token refuse all requests.
    pub issuer: Option<Issuer>,
    /// Serves HTTPS instead of HTTP.
    pub tls: Option<Acceptor>,
    /// Whether a trusted proxy is in front of the gateway. If so, the gateway keeps the forwarding
    /// headers of incoming requests.
    pub behind_proxy: bool,
    /// Prefers the instances in this zone.
    pub zone: Option<String>,
    /// The TTL of the gateway's sessions: how long a dead gateway keeps its share of the upstreams'
    /// limits.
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
    consumers: Consumers,
    cache: Cache,
    key_url: Option<KeyUrl>,
    log: Option<AccessLog>,
    /// Counts the requests that have no route.
    unrouted: Arc<RouteMetrics>,
    drain: Duration,
    is_stopping: AtomicBool,
}

impl Gateway {
    /// Loads the routes of the gateway `name`.
    ///
    /// # Errors
    /// If the name is invalid, or the cluster is unreachable or refuses to watch the routes.
    pub async fn open(client: &Client, name: &str, options: GatewayOptions) -> Result<Self> {
        let stored = Routes::of(client, name)?;
        let prefix = stored.prefix().to_owned();
        let routes =
            View::open(client, prefix, move |kv| Ok::<_, Error>(Stored::new(&kv.value, stored.read(&kv.value))));
        let gateway = Self {
            client: client.clone(),
            options,
            routes: routes.await?,
            table: RwLock::default(),
            http: HttpClient::new(),
            consumers: Consumers::new(client, name),
            cache: Cache::new(cache::BYTES_MAX),
            key_url: None,
            log: None,
            unrouted: Arc::default(),
            drain: Duration::ZERO,
            is_stopping: AtomicBool::new(false),
        };
        gateway.update();
        Ok(gateway)
    }

    /// Fetches the issuer's keys from a JWKS URL, once a minute and whenever a token names an
    /// unknown key. Create the issuer with [`Issuer::without_keys`].
    ///
    /// # Errors
    /// [`Error::Invalid`] if `url` isn't an HTTP or HTTPS URL.
    pub fn with_key_url(mut self, url: &str) -> Result<Self> {
        let parsed = url.parse::<Uri>().ok().filter(|url| matches!(url.scheme_str(), Some("http" | "https")));
        let message = format!("{url:?} is not a URL such as https://login.example/.well-known/jwks.json");
        self.key_url = Some(KeyUrl::new(parsed.ok_or(Error::Invalid { message })?, self.http.clone()));
        Ok(self)
    }

    /// Writes one line of JSON for each request to `out`, from a thread of its own.
    #[must_use]
    pub fn with_access_log(mut self, out: impl Write + Send + 'static) -> Self {
        self.log = Some(AccessLog::start(out));
        self
    }

    /// Keeps accepting connections for this long after `/health` has begun to fail, so that a load
    /// balancer can notice. The default is zero.
    #[must_use]
    pub fn with_drain(mut self, drain: Duration) -> Self {
        self.drain = drain;
        self
    }

    fn table(&self) -> Arc<Table> {
        self.table.read().clone()
    }

    fn update(&self) {
        let mut records = self.routes.entries();
        records
            .extend(self.routes.unreadable().into_iter().map(|(name, why)| (name, Stored::new(b"", Err(why)).into())));
        records.sort_by(|one, other| one.0.cmp(&other.0));
        let table = self.table().renewed(records, &self.client, |upstream| match &self.options.zone {
            Some(zone) => upstream.ttl(self.options.ttl).zone(zone).start(),
            None => upstream.ttl(self.options.ttl).start(),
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
            if problems.is_empty() && !reported.is_empty() {
                tracing::info!("all problems are resolved");
            }
            reported = problems;
        }
    }

    fn problems(&self) -> BTreeSet<String> {
        let issuer = self.options.issuer.as_ref();
        let mut problems = self.table().problems(issuer.is_some());
        if self.routes.behind().is_some() {
            let permanent = self.routes.error().filter(|error| !error.is_transient());
            let why = permanent.map_or("the cluster is unreachable or has no majority".to_owned(), |it| it.to_string());
            problems.insert(format!("the last known routes stay in use: {why}"));
        }
        if let Some(why) = issuer.and_then(Issuer::trouble).or_else(|| self.key_url.as_ref()?.trouble()) {
            problems.insert(match issuer.is_some_and(Issuer::has_keys) {
                true => format!("the last known JWT keys stay in use: {why}"),
                false => format!("there are no keys for tokens: {why}"),
            });
        } else if issuer.is_some_and(|issuer| issuer.generation() > 0 && !issuer.has_keys()) {
            problems.insert("there are no keys for tokens: their source lists none for signatures".to_owned());
        }
        problems.extend(
            issuer.and_then(Issuer::secret_trouble).map(|why| format!("the last known JWT secret stays in use: {why}")),
        );
        problems.extend(self.consumers.problem());
        problems.extend(self.log.as_ref().and_then(AccessLog::problem));
        if self.is_stopping.load(Ordering::Relaxed) {
            problems.insert("the gateway is stopping".to_owned());
        }
        problems
    }
}
