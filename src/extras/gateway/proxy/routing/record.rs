//! All settings of a route, and the code that validates them.

use std::{collections::BTreeMap, time::Duration};

use http::{HeaderName, HeaderValue, uri::PathAndQuery};
use ringfence_patterns::{check_address, check_name};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::paths;
use crate::proxy::header_names;

const RECORD_BYTES_MAX: usize = 64 << 10;
const TIMEOUT_MS_DEFAULT: u64 = 30_000;
const IDLE_MS_DEFAULT: u64 = 300_000;
const TIME_MS_MAX: u64 = 24 * 3600 * 1000;
/// The methods that a route may name. Other names are refused, because a misspelled method would
/// send the intended requests to another route.
const METHODS: &str = "GET HEAD POST PUT PATCH DELETE OPTIONS TRACE QUERY PURGE \
                       COPY LOCK MKCALENDAR MKCOL MOVE PROPFIND PROPPATCH REPORT SEARCH UNLOCK";

/// A field, and what is wrong with it.
type Mistake = (&'static str, String);

/// A route with all its settings, as the cluster stores it. Begin with [`RouteRecord::default`] or
/// a [`Route`](super::Route). Unknown fields are errors, so that a misspelled `jwt` can't leave a
/// route unprotected.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct RouteRecord {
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
    /// Matches only these methods; `GET` includes `HEAD`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub methods: Vec<String>,
    /// Scopes that the token must all have.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub scopes: Vec<String>,
    /// Claims that the token must have, each with a value or a list of allowed values.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub claims: BTreeMap<String, Value>,
    /// The limit on each consumer's requests in any minute, across all gateways.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub consumer_per_minute: Option<u32>,
    /// Sends the client's `Host` to the service, instead of the instance's address.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub keep_host: bool,
    /// Headers to set in requests.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub set_request_headers: BTreeMap<String, String>,
    /// Headers to remove from requests.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub remove_request_headers: Vec<String>,
    /// Headers to set in responses.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub set_response_headers: BTreeMap<String, String>,
    /// Headers to remove from responses.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub remove_response_headers: Vec<String>,
    /// Caches responses as their `Cache-Control` allows.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub cache: bool,
    /// Closes a WebSocket or a response that is idle for this long; 5 min by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub idle_ms: Option<u64>,
}

impl RouteRecord {
    /// Parses JSON in any common text encoding, and validates the route. [`Routes`](super::Routes)
    /// also validates the upstream's settings.
    ///
    /// # Errors
    /// A message that names the mistake and its line.
    pub fn parse(record: &[u8]) -> Result<Self, String> {
        Self::parse_with(record, |_| Ok(()))
    }

    pub(super) fn parse_with(record: &[u8], also: impl Fn(&Self) -> Result<(), Mistake>) -> Result<Self, String> {
        if record.len() > RECORD_BYTES_MAX {
            return Err(format!("a route has at most {RECORD_BYTES_MAX} bytes"));
        }
        let text = ringfence_input::text(record).map_err(|why| format!("the record {why}"))?;
        let route: Self = serde_json::from_str(&text).map_err(|error| error.to_string())?;
        let Err((field, why)) = route.check().and_then(|()| also(&route)) else { return Ok(route) };
        let key = format!("\"{field}\"");
        let line = text.lines().position(|line| line.contains(&key)).filter(|_| text.trim().contains('\n'));
        Err(line.map_or_else(|| why.clone(), |line| format!("line {}: {why}", line + 1)))
    }

    pub(super) fn check(&self) -> Result<(), Mistake> {
        self.check_place()?;
        let named = check_name(&self.to);
        named.map_err(|error| ("to", format!("`to` must name a service, and `at` takes addresses: {error}")))?;
        for (field, ms) in [("within_ms", self.within_ms), ("idle_ms", self.idle_ms)] {
            if ms.is_some_and(|ms| !(1..=TIME_MS_MAX).contains(&ms)) {
                let name = field.trim_end_matches("_ms");
                return Err((field, format!("`{name}` must be between a millisecond and a day")));
            }
        }
        for origin in &self.cors {
            if origin == "*" && self.cors_credentials {
                return Err(("cors", "credentials need named origins: with *, any site could act for a user".into()));
            }
            if origin != "*" && (!origin.contains("://") || check_address(origin).is_err()) {
                return Err(("cors", format!("{origin:?} is not an origin: write https://shop.example, or *")));
            }
        }
        if self.consumer_per_minute == Some(0) {
            return Err(("consumer_per_minute", "`consumer_per_minute` must be at least 1".into()));
        }
        self.check_token_rules()?;
        self.check_headers()
    }

    fn check_place(&self) -> Result<(), Mistake> {
        let path = &self.path;
        if !path.starts_with('/')
            || path.contains(['?', '#', '*', '{', ';', '\\', '[', '|', '^'])
            || path.contains("//")
            || path.contains("/:")
            || path.contains(",/")
            || path.ends_with(['$', ','])
            || paths::names(path).is_none()
            || path.parse::<PathAndQuery>().is_err()
        {
            let why = format!("the path {path:?} must be one plain prefix such as /api, without patterns or a query");
            return Err(("path", why));
        }
        // Refuse a leading dot, which the user may mean as a wildcard, as in nginx.
        let is_name = |host: &str| {
            !host.starts_with('.') && !host.contains("..") && check_address(&format!("http://{host}:1")).is_ok()
        };
        if let Some(host) = self.host.as_ref().filter(|host| !is_name(host)) {
            let why =
                format!("the host {host:?} must be a name such as shop.example, without scheme, port or wildcard");
            return Err(("host", why));
        }
        let is_known = |method: &str| METHODS.split(' ').any(|known| known.eq_ignore_ascii_case(method));
        match self.methods.iter().find(|method| !is_known(method)) {
            Some(method) => Err(("methods", format!("{method:?} is not a method; these are: {METHODS}"))),
            None => Ok(()),
        }
    }

    fn check_token_rules(&self) -> Result<(), Mistake> {
        for (field, is_empty) in [("scopes", self.scopes.is_empty()), ("claims", self.claims.is_empty())] {
            if !is_empty && !self.jwt {
                return Err((field, format!("`{field}` needs `jwt`, because only a token has them")));
            }
        }
        if let Some(scope) = self.scopes.iter().find(|scope| scope.is_empty() || scope.contains(char::is_whitespace)) {
            return Err(("scopes", format!("the scope {scope:?} must be one word; list each scope by itself")));
        }
        let is_plain = |value: &Value| matches!(value, Value::String(_) | Value::Number(_) | Value::Bool(_));
        let is_list = |value: &Value| value.as_array().is_some_and(|all| !all.is_empty() && all.iter().all(is_plain));
        match self.claims.iter().find(|(_, value)| !is_plain(value) && !is_list(value)) {
            Some((name, _)) => {
                Err(("claims", format!("the claim {name:?} needs a string, a number, a boolean or a list of them")))
            }
            None => Ok(()),
        }
    }

    fn check_headers(&self) -> Result<(), Mistake> {
        let check_name = |field, name: &str| match name.parse::<HeaderName>() {
            Err(_) => Err((field, format!("{name:?} is not the name of a header"))),
            Ok(header) if header_names::is_reserved(&header) => {
                Err((field, format!("the gateway manages the header {name:?} itself; leave it out")))
            }
            Ok(_) => Ok(()),
        };
        let (requests, responses) = (&self.set_request_headers, &self.set_response_headers);
        for (field, set) in [("set_request_headers", requests), ("set_response_headers", responses)] {
            for (name, value) in set {
                check_name(field, name)?;
                if value.parse::<HeaderValue>().is_err() {
                    return Err((field, format!("the value of {name:?} has a line end or a control character")));
                }
            }
        }
        self.remove_request_headers.iter().try_for_each(|name| check_name("remove_request_headers", name))?;
        self.remove_response_headers.iter().try_for_each(|name| check_name("remove_response_headers", name))
    }

    /// The path without its final slash.
    pub(crate) fn prefix(&self) -> &str {
        self.path.trim_end_matches('/')
    }

    /// The prefix that is removed before forwarding. It is empty without `strip`.
    pub(crate) fn stripped(&self) -> &str {
        if self.strip { self.prefix() } else { "" }
    }

    pub(crate) fn within(&self) -> Duration {
        Duration::from_millis(self.within_ms.unwrap_or(TIMEOUT_MS_DEFAULT))
    }

    pub(crate) fn idle(&self) -> Duration {
        Duration::from_millis(self.idle_ms.unwrap_or(IDLE_MS_DEFAULT))
    }

    /// Whether both routes apply the same checks: token, scopes, claims, origins and consumer
    /// limit.
    pub(super) fn checks_like(&self, other: &Self) -> bool {
        (self.jwt, &self.scopes, &self.claims, &self.cors, self.consumer_per_minute)
            == (other.jwt, &other.scopes, &other.claims, &other.cors, other.consumer_per_minute)
    }
}
