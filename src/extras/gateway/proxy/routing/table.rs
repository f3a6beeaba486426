//! The routes in use, with their running upstreams.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::{FutureExt as _, future::join_all};
use http::{Method, Request, StatusCode, header};
use parking_lot::Mutex;
use ringfence_client::Client;
use ringfence_patterns::{Breaker, Upstream, UpstreamBuilder};
use tokio::time::Instant;

use super::{
    index::{Index, Miss, Stored},
    record::RouteRecord,
    route::Limits,
};
use crate::proxy::{cors, header_names, headers, refusal::Refusal, route_metrics::RouteMetrics};

/// How long a failed call stays in the list of problems that `/health` shows.
const FAILURE_SHOWN: Duration = Duration::from_secs(10);
/// Headers with which some frameworks let a client override the request's method.
const METHOD_OVERRIDES: [&str; 3] = ["x-http-method-override", "x-http-method", "x-method-override"];

/// An upstream that routes share.
pub(crate) struct Running {
    pub upstream: Upstream,
    limits: Limits,
    last_failure: Mutex<Option<(Instant, String)>>,
}

impl Running {
    /// Records the cause of a failed call. `/health` shows the cause, and a task that polls once a
    /// second logs it.
    pub fn failed(&self, why: String) {
        *self.last_failure.lock() = Some((Instant::now(), why));
    }

    fn problems(&self) -> impl Iterator<Item = String> {
        let refusal = self.upstream.ready().now_or_never().and_then(Result::err).map(|error| error.to_string());
        let breaker = match self.upstream.breaker() {
            Breaker::Closed | Breaker::ForcedClosed => None,
            Breaker::OpenHere => Some("this gateway's breaker is open"),
            Breaker::OpenForFleet => Some("the fleet's breaker is open"),
            Breaker::ForcedOpen => Some("an operator has opened the breaker"),
        };
        let failure = self.last_failure.lock().clone().filter(|(at, _)| at.elapsed() < FAILURE_SHOWN);
        [refusal, breaker.map(str::to_owned), failure.map(|(_, why)| why)].into_iter().flatten()
    }
}

/// A valid route with its upstream.
pub(crate) struct Active {
    pub name: Arc<str>,
    /// Changes whenever the record changes, so that the cache drops the old version's responses.
    pub version: u64,
    pub route: Arc<RouteRecord>,
    pub running: Arc<Running>,
    pub metrics: Arc<RouteMetrics>,
}

struct Entry {
    name: String,
    stored: Arc<Stored>,
    last_valid: Option<Arc<Stored>>,
    active: Option<Arc<Active>>,
}

/// The name of an upstream, and its fixed addresses.
type Target = (String, Vec<String>);

#[derive(Default)]
pub(crate) struct Table {
    version: u64,
    /// The routes, sorted by name.
    entries: Vec<Entry>,
    index: Index,
    pub upstreams: BTreeMap<Target, Arc<Running>>,
}

impl Table {
    /// Builds a new table from records that are sorted by name. Unchanged upstreams keep their
    /// circuit breakers and their shares of the rate limit.
    pub fn renewed(
        &self,
        records: Vec<(String, Arc<Stored>)>,
        client: &Client,
        start: impl Fn(UpstreamBuilder) -> Upstream,
    ) -> Self {
        let mut limits = BTreeMap::<&str, Limits>::new();
        for route in records.iter().filter_map(|(_, stored)| stored.route.as_ref().ok()) {
            limits.entry(&route.to).or_default().tighten(route);
        }
        let mut table = Self { version: self.version + 1, ..Self::default() };
        let mut old = self.entries.iter().peekable();
        for (number, (name, stored)) in records.iter().enumerate() {
            while old.next_if(|entry| entry.name < *name).is_some() {}
            let before = old.next_if(|entry| entry.name == *name);
            let active = stored.route.as_ref().ok().map(|route| {
                let limits = limits.get(&*route.to).copied().unwrap_or_default();
                let running =
                    table.upstreams.entry((route.to.clone(), route.at.clone())).or_insert_with_key(|target| {
                        self.upstreams.get(target).filter(|known| known.limits == limits).cloned().unwrap_or_else(
                            || {
                                let upstream = start(limits.builder(client, route));
                                Arc::new(Running { upstream, limits, last_failure: Mutex::default() })
                            },
                        )
                    });
                match before.and_then(|entry| entry.active.as_ref()) {
                    Some(same) if Arc::ptr_eq(&same.route, route) && Arc::ptr_eq(&same.running, running) => {
                        same.clone()
                    }
                    changed => Arc::new(Active {
                        name: name.as_str().into(),
                        version: table.version,
                        route: route.clone(),
                        running: running.clone(),
                        metrics: changed.map(|active| active.metrics.clone()).unwrap_or_default(),
                    }),
                }
            });
            let last_valid = if active.is_some() { Some(stored) } else { before.and_then(|it| it.last_valid.as_ref()) };
            table.index.add(number, stored, last_valid.map(Arc::as_ref));
            table.entries.push(Entry {
                name: name.clone(),
                stored: stored.clone(),
                last_valid: last_valid.cloned(),
                active,
            });
        }
        table
    }

    pub fn routes(&self) -> impl Iterator<Item = &Active> {
        self.entries.iter().filter_map(|entry| entry.active.as_deref())
    }

    pub fn find<B>(&self, request: &Request<B>) -> Result<Arc<Active>, Refusal> {
        let path = request.uri().path();
        if request.method() == Method::CONNECT || !path.starts_with('/') {
            return Err(Refusal::bad_request("the gateway forwards only requests for a path"));
        }
        let authority = headers::authority(request)?;
        let host = authority.as_ref().map_or("", |authority| authority.host());
        let find = |method: &str| {
            let number = self.index.find(host, path, method)?;
            self.entries[number].active.as_ref().ok_or(Miss::Closed(number))
        };
        // Route a CORS preflight by the method that it asks for. That is safe, because the gateway
        // answers the preflight itself, and no service sees it.
        if let Some(Ok(active)) = cors::asked_method(request).and_then(|method| method.to_str().ok()).map(find)
            && !active.route.cors.is_empty()
        {
            return Ok(active.clone());
        }
        let active = find(request.method().as_str()).map_err(|miss| self.refusal(miss))?;
        for (name, value) in request.headers() {
            let is_same = |method: &str| find(method.trim()).is_ok_and(|other| Arc::ptr_eq(other, active));
            if METHOD_OVERRIDES.iter().any(|known| header_names::is_read_as(name, known))
                && !String::from_utf8_lossy(value.as_bytes()).split(',').all(is_same)
            {
                return Err(Refusal::bad_request(format!("{name} names a method that this route doesn't take")));
            }
        }
        Ok(active.clone())
    }

    fn refusal(&self, miss: Miss) -> Refusal {
        match miss {
            Miss::NoRoute => Refusal::new(StatusCode::NOT_FOUND, "NO_ROUTE", "no route matches this host and path"),
            Miss::Ambiguous => {
                Refusal::bad_request("the path has a dot segment, or is another spelling of a route's path")
            }
            Miss::Method(methods) => {
                let message = format!("this path takes only {methods}");
                Refusal::new(StatusCode::METHOD_NOT_ALLOWED, "METHOD_NOT_ALLOWED", message).with(header::ALLOW, methods)
            }
            Miss::Closed(number) => {
                let name = &self.entries[number].name;
                let message = format!("the route {name:?} is invalid; the gateway's log says why");
                Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "BAD_ROUTE", message)
            }
        }
    }

    pub fn problems(&self, has_issuer: bool) -> BTreeSet<String> {
        let mut problems = BTreeSet::new();
        if self.entries.is_empty() {
            problems.insert("there are no routes; add one with `ringfence gateway route put`".to_owned());
        }
        for Entry { name, stored, last_valid, .. } in &self.entries {
            problems.insert(match &stored.route {
                Err(why) if stored.covers.is_empty() && last_valid.is_none() => {
                    format!("the route {name:?} names no path, so it closes all routes until it is deleted: {why}")
                }
                Err(why) => format!("the route {name:?} refuses all requests that it may cover: {why}"),
                Ok(route) if route.jwt && !has_issuer => format!(
                    "the route {name:?} refuses all requests: it needs a token, and the gateway has no --jwt-keys \
                     or --jwt-secret"
                ),
                Ok(_) => continue,
            });
        }
        for (one, other) in &self.index.conflicts {
            let (one, other) = (&self.entries[*one].name, &self.entries[*other].name);
            let why = "they have the same host and path, but different checks; delete one";
            problems.insert(format!("the routes {one:?} and {other:?} refuse all requests: {why}"));
        }
        for ((name, _), running) in &self.upstreams {
            problems.extend(running.problems().map(|why| format!("the upstream {name}: {why}")));
        }
        problems
    }

    pub async fn close(&self) {
        join_all(self.upstreams.values().map(|running| running.upstream.clone().close())).await;
    }
}
