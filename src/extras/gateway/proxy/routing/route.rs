//! A route, and its record `NAME~routes/ROUTE` in the cluster.

use ringfence_client::{Client, GetOptions};
use ringfence_patterns::{Error, Result, Upstream, UpstreamBuilder, check_id, check_name};
use serde::{Deserialize, Serialize};

use super::record::RouteRecord;

/// A route with only the basic settings. A route says which requests go to which upstream. For all
/// settings, see [`RouteRecord`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Route {
    /// Matches this path and all below it.
    pub path: String,
    /// Matches only this host, on any port.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    /// The name of the upstream.
    pub to: String,
    /// Addresses to call instead of the upstream's registered instances.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub at: Vec<String>,
    /// Removes `path` from the forwarded request.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub strip: bool,
    /// The timeout for an instance to begin its response; 30 s by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub within_ms: Option<u64>,
    /// The fraction of failed calls that opens the upstream's breaker.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub breaker: Option<f64>,
    /// The upstream's limit on concurrent calls.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at_once: Option<u32>,
    /// The upstream's limit on calls a second.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub per_second: Option<u32>,
    /// The calls a second that each gateway allows while it can't reach the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub local_per_second: Option<u32>,
    /// Requires a valid bearer token.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub jwt: bool,
    /// The origins whose pages may call this route, or `*`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub cors: Vec<String>,
    /// Lets pages from the `cors` origins send cookies.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub cors_credentials: bool,
}

impl From<Route> for RouteRecord {
    fn from(route: Route) -> Self {
        Self {
            path: route.path,
            host: route.host,
            to: route.to,
            at: route.at,
            strip: route.strip,
            within_ms: route.within_ms,
            breaker: route.breaker,
            at_once: route.at_once,
            per_second: route.per_second,
            local_per_second: route.local_per_second,
            jwt: route.jwt,
            cors: route.cors,
            cors_credentials: route.cors_credentials,
            ..Self::default()
        }
    }
}

impl Route {
    /// Converts a record to a `Route`. Fails if the record has settings that `Route` lacks, because
    /// those settings would be lost if a program stored the `Route` again.
    fn of(record: RouteRecord) -> Result<Self, String> {
        // A record's JSON leaves out unset fields, and a `Route` refuses those that it lacks.
        let route = serde_json::to_value(record).and_then(serde_json::from_value);
        route.map_err(|_| "a `Route` can't hold its settings; call `Routes::records`".to_owned())
    }
}

/// The limits of an upstream.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Limits {
    breaker: Option<f64>,
    at_once: Option<u32>,
    per_second: Option<u32>,
    local_per_second: Option<u32>,
}

impl Limits {
    /// Lowers each limit to the route's value if that value is stricter. Routes to the same
    /// upstream share its limits, so the strictest value applies to all those routes.
    pub fn tighten(&mut self, route: &RouteRecord) {
        fn lower<T: PartialOrd + Copy>(limit: &mut Option<T>, other: Option<T>) {
            if limit.is_none() || (other.is_some() && other < *limit) {
                *limit = other;
            }
        }
        lower(&mut self.breaker, route.breaker);
        lower(&mut self.at_once, route.at_once);
        lower(&mut self.per_second, route.per_second);
        lower(&mut self.local_per_second, route.local_per_second);
    }

    pub fn builder(self, client: &Client, route: &RouteRecord) -> UpstreamBuilder {
        let mut upstream = Upstream::to(client, &route.to);
        if !route.at.is_empty() {
            upstream = upstream.at(&route.at);
        }
        upstream = self.breaker.into_iter().fold(upstream, UpstreamBuilder::breaker);
        upstream = self.at_once.into_iter().fold(upstream, UpstreamBuilder::at_once);
        upstream = self.per_second.into_iter().fold(upstream, UpstreamBuilder::per_second);
        self.local_per_second.into_iter().fold(upstream, UpstreamBuilder::local_per_second)
    }
}

/// The routes that are stored in the cluster for one gateway name.
#[derive(Clone, Debug)]
pub struct Routes {
    client: Client,
    prefix: String,
}

impl Routes {
    /// Returns a handle to the routes of the gateway `name`.
    ///
    /// # Errors
    /// An invalid name.
    pub fn of(client: &Client, name: &str) -> Result<Self> {
        check_name(name)?;
        Ok(Self { client: client.clone(), prefix: format!("{name}~routes/") })
    }

    pub(crate) fn prefix(&self) -> &str {
        &self.prefix
    }

    /// Parses and validates a route's JSON, including its upstream's settings, without contacting
    /// the cluster.
    ///
    /// # Errors
    /// A message that names the mistake and its line.
    pub fn read(&self, record: &[u8]) -> Result<RouteRecord, String> {
        RouteRecord::parse_with(record, |route| self.check_upstream(route))
    }

    fn check_upstream(&self, route: &RouteRecord) -> Result<(), (&'static str, String)> {
        let mut limits = Limits::default();
        limits.tighten(route);
        limits.builder(&self.client, route).check().map_err(|error| {
            // The message begins with the name of the invalid limit, so use it to find the faulty
            // field.
            let why = error.to_string();
            let fields = ["breaker", "at_once", "per_second", "local_per_second"];
            (fields.into_iter().find(|field| why.starts_with(field)).unwrap_or("at"), why)
        })
    }

    /// Creates or replaces a route that has only the basic settings.
    ///
    /// # Errors
    /// The errors of [`Routes::put_record`].
    pub async fn put(&self, name: &str, route: &Route) -> Result<()> {
        self.put_record(name, &route.clone().into()).await
    }

    /// Creates or replaces a route.
    ///
    /// # Errors
    /// If the route is invalid, another route has the same host, path and method, or the write
    /// fails.
    pub async fn put_record(&self, name: &str, route: &RouteRecord) -> Result<()> {
        check_id("route", name)?;
        // Check before serializing, because JSON would turn a NaN ratio into null.
        route.check().and_then(|()| self.check_upstream(route)).map_err(|(_, message)| Error::Invalid { message })?;
        let record = serde_json::to_vec(route).unwrap_or_default();
        self.read(&record).map_err(|message| Error::Invalid { message })?;
        for (other_name, other) in self.records().await? {
            if other_name != name && other.is_ok_and(|other| other.collides_with(route)) {
                let message = format!(
                    "the route {other_name:?} has the same host and path for these methods; replace or delete it"
                );
                return Err(Error::Conflict { message });
            }
        }
        self.client.kv().put(format!("{}{name}", self.prefix), record).await?;
        Ok(())
    }

    /// Deletes a route.
    ///
    /// # Errors
    /// [`Error::NotFound`], and the errors of a write.
    pub async fn delete(&self, name: &str) -> Result<()> {
        match self.client.kv().delete(format!("{}{name}", self.prefix)).await?.deleted {
            0 => Err(Error::NotFound { message: format!("there is no route {name:?}") }),
            _ => Ok(()),
        }
    }

    /// Like [`Routes::records`], but a route with more than the basic settings is listed as an
    /// error.
    ///
    /// # Errors
    /// The errors of a read.
    pub async fn list(&self) -> Result<Vec<(String, Result<Route, String>)>> {
        Ok(self.records().await?.into_iter().map(|(name, record)| (name, record.and_then(Route::of))).collect())
    }

    /// Lists the routes by name. An invalid route is listed with its error.
    ///
    /// # Errors
    /// The errors of a read.
    pub async fn records(&self) -> Result<Vec<(String, Result<RouteRecord, String>)>> {
        let end = format!("{}0", self.prefix.trim_end_matches('/'));
        let (mut routes, mut from) = (Vec::new(), self.prefix.clone().into_bytes());
        loop {
            let page = self.client.kv().get_with(GetOptions::range(&from, &end)).await?;
            for kv in &page.kvs {
                routes.push((String::from_utf8_lossy(&kv.key[self.prefix.len()..]).into_owned(), self.read(&kv.value)));
                from = [&kv.key[..], b"\0"].concat();
            }
            if !page.more {
                return Ok(routes);
            }
        }
    }
}
