//! A route, and its record `NAME~routes/ROUTE` in the cluster.

use std::time::Duration;

use http::uri::PathAndQuery;
use ringfence_client::{Client, GetOptions};
use ringfence_patterns::{Error, Result, Upstream, UpstreamBuilder, check_address, check_id, check_name};
use serde::{Deserialize, Serialize};

const RECORD_BYTES_MAX: usize = 64 << 10;
const TIMEOUT_MS_DEFAULT: u64 = 30_000;
const TIME_MS_MAX: u64 = 24 * 3600 * 1000;

/// Says which requests go to which upstream. Unknown fields are errors, so that a misspelled `jwt`
/// can't open a route.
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
    /// Addresses to call instead of its registered instances.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub at: Vec<String>,
    /// Removes `path` from the forwarded request.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub strip: bool,
    /// The time for an instance to begin its response; 30 s by default.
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
    /// The rate of each gateway while it can't reach the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub local_per_second: Option<u32>,
    /// Requires a valid bearer token.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub jwt: bool,
    /// The origins whose pages may call this route, or `*`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub cors: Vec<String>,
    /// Lets those pages send cookies.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub cors_credentials: bool,
}

impl Route {
    fn parse(record: &[u8]) -> Result<Self, String> {
        if record.len() > RECORD_BYTES_MAX {
            return Err(format!("a route has at most {RECORD_BYTES_MAX} bytes"));
        }
        let text = ringfence_input::text(record).map_err(|why| format!("the record {why}"))?;
        let route: Self = serde_json::from_str(&text).map_err(|error| error.to_string())?;
        route.check().map(|()| route)
    }

    fn check(&self) -> Result<(), String> {
        let path = &self.path;
        if !path.starts_with('/')
            || path.contains(['?', '#', '*', '{', ';', '\\'])
            || path.contains("//")
            || path.split('/').any(|part| matches!(part, "." | ".."))
            || path.parse::<PathAndQuery>().is_err()
        {
            return Err(format!("the path {path:?} must be a plain prefix such as /api, without patterns or a query"));
        }
        if let Some(host) = self.host.as_ref().filter(|host| check_address(&format!("http://{host}:1")).is_err()) {
            return Err(format!("the host {host:?} must be a name such as shop.example, without scheme or port"));
        }
        check_name(&self.to).map_err(|error| format!("`to` must name a service, and `at` takes addresses: {error}"))?;
        if self.within_ms.is_some_and(|ms| !(1..=TIME_MS_MAX).contains(&ms)) {
            return Err("`within` must be between a millisecond and a day".to_owned());
        }
        for origin in &self.cors {
            if origin == "*" && self.cors_credentials {
                return Err("credentials need named origins: with *, any site could act for a user".to_owned());
            }
            if origin != "*" && (!origin.contains("://") || check_address(origin).is_err()) {
                return Err(format!("{origin:?} is not an origin: write https://shop.example, or *"));
            }
        }
        Ok(())
    }

    pub(super) fn within(&self) -> Duration {
        Duration::from_millis(self.within_ms.unwrap_or(TIMEOUT_MS_DEFAULT))
    }

    pub(super) fn target(&self) -> Target {
        let Self { to, at, breaker, at_once, per_second, local_per_second, .. } = self.clone();
        Target { to, at, breaker, at_once, per_second, local_per_second }
    }

    fn matches_like(&self, other: &Self) -> bool {
        let key = |route: &Self| {
            (route.host.as_deref().map(str::to_lowercase), route.path.trim_end_matches('/').to_lowercase())
        };
        key(self) == key(other)
    }
}

/// The part of a route that describes its upstream.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Target {
    pub to: String,
    at: Vec<String>,
    breaker: Option<f64>,
    at_once: Option<u32>,
    per_second: Option<u32>,
    local_per_second: Option<u32>,
}

impl Target {
    /// Limits belong to the upstream, so the strictest of its routes applies to all of them.
    pub fn tightened_by(mut self, other: &Route) -> Self {
        if other.to == self.to {
            self.breaker = self.breaker.into_iter().chain(other.breaker).reduce(f64::min);
            self.at_once = self.at_once.into_iter().chain(other.at_once).min();
            self.per_second = self.per_second.into_iter().chain(other.per_second).min();
            self.local_per_second = self.local_per_second.into_iter().chain(other.local_per_second).min();
        }
        self
    }

    pub fn builder(&self, client: &Client) -> UpstreamBuilder {
        let mut upstream = Upstream::to(client, &self.to);
        if !self.at.is_empty() {
            upstream = upstream.at(&self.at);
        }
        upstream = self.breaker.into_iter().fold(upstream, UpstreamBuilder::breaker);
        upstream = self.at_once.into_iter().fold(upstream, UpstreamBuilder::at_once);
        upstream = self.per_second.into_iter().fold(upstream, UpstreamBuilder::per_second);
        self.local_per_second.into_iter().fold(upstream, UpstreamBuilder::local_per_second)
    }
}

/// The stored routes of one gateway name.
#[derive(Clone, Debug)]
pub struct Routes {
    client: Client,
    prefix: String,
}

impl Routes {
    /// Addresses the routes of the gateway `name`.
    ///
    /// # Errors
    /// An invalid name.
    pub fn of(client: &Client, name: &str) -> Result<Self> {
        check_name(name)?;
        Ok(Self { client: client.clone(), prefix: format!("{name}~routes/") })
    }

    pub(super) fn prefix(&self) -> &str {
        &self.prefix
    }

    /// Parses a record, and checks it with its upstream's settings.
    pub(super) fn read(&self, record: &[u8]) -> Result<Route, String> {
        let route = Route::parse(record)?;
        route.target().builder(&self.client).check().map_err(|error| error.to_string())?;
        Ok(route)
    }

    /// Creates or replaces a route.
    ///
    /// # Errors
    /// An invalid route, another route with the same host and path, and the errors of a write.
    pub async fn put(&self, name: &str, route: &Route) -> Result<()> {
        check_id("route", name)?;
        // JSON would turn a ratio that is not a number into null.
        route.check().map_err(|message| Error::Invalid { message })?;
        route.target().builder(&self.client).check()?;
        let record = serde_json::to_vec(route).unwrap_or_default();
        self.read(&record).map_err(|message| Error::Invalid { message })?;
        for (other_name, other) in self.list().await? {
            if other_name != name && other.is_ok_and(|other| other.matches_like(route)) {
                let message = format!("the route {other_name:?} has the same host and path; replace or delete it");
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

    /// Lists the routes by name. An unreadable one comes with the reason.
    ///
    /// # Errors
    /// The errors of a read.
    pub async fn list(&self) -> Result<Vec<(String, Result<Route, String>)>> {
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
