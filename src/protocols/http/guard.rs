//! Blocks requests from other sites' web pages. Any page that a user opens can send requests to
//! every address that the user's machine can reach, including 127.0.0.1. So this guard runs before
//! all HTTP routes on the client port. Clients other than browsers aren't affected.
//!
//! - **Host names.** An attacker's page can point its own host name at a member (DNS rebinding),
//!   and so get the same origin as the member. So a browser's request is answered only if its host
//!   is an IP address, `localhost`, a member's own name, or a name in `http_names`.
//! - **Origins.** A request that may change something is refused if another site's page sends it.
//!   Pages from the origins in `http_origins` may send such requests, and may read the responses
//!   (CORS).
//!
//! **Detecting browsers.** Browsers don't always send `Origin` or `Sec-Fetch-Site`. Both headers
//! are missing when a page reads from its own host over plain HTTP, as it does after DNS rebinding,
//! and when an old browser submits a form. So [`may_be_a_browser`] checks two more headers. A page
//! can make `Accept-Language` empty, but can't remove it. And only in Firefox can a page change the
//! browser engine that `User-Agent` names.
//!
//! gRPC bypasses the guard. gRPC needs HTTP/2, which browsers use only with TLS, and TLS's
//! certificate check defeats rebinding.

use std::{net::IpAddr, sync::Arc};

use axum::{
    Router,
    body::Body,
    extract::{Request, State},
    http::{
        HeaderMap, HeaderName, HeaderValue, Method, StatusCode,
        header::{
            ACCEPT_LANGUAGE, ACCESS_CONTROL_ALLOW_CREDENTIALS, ACCESS_CONTROL_ALLOW_HEADERS,
            ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_EXPOSE_HEADERS,
            ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_METHOD, CONTENT_SECURITY_POLICY, HOST, ORIGIN, REFERER,
            REFERRER_POLICY, USER_AGENT, VARY, X_CONTENT_TYPE_OPTIONS,
        },
        uri::Authority,
    },
    middleware::{self, Next},
    response::{IntoResponse, Response},
};
use ringfence_input::address::is_same_host;
use ringfence_service::members::Members;

use crate::{
    Problem,
    neighbours::{self, PULSE_PATH},
};

const FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");
const FETCH_MODE: HeaderName = HeaderName::from_static("sec-fetch-mode");
const RESOURCE_POLICY: HeaderName = HeaderName::from_static("cross-origin-resource-policy");

/// The names of browser engines in `User-Agent`. "Gecko" also matches Chromium and Safari, which
/// say "like Gecko".
const ENGINES: [&[u8]; 3] = [b"Gecko", b"Trident", b"Presto"];

/// The methods that configured origins may use.
const METHODS: HeaderValue = HeaderValue::from_static("GET, HEAD, POST, PUT, DELETE");
const HEADERS: HeaderValue =
    HeaderValue::from_static("authorization, content-type, if-match, if-none-match, last-event-id, ringfence-gave-up");
const EXPOSED: HeaderValue = HeaderValue::from_static("etag, link, retry-after");

/// The content security policy that forbids responses to run or load anything. The operators' page
/// has its own policy.
const RUN_NOTHING: HeaderValue = HeaderValue::from_static("default-src 'none'; frame-ancestors 'none'; sandbox");

/// The middleware that blocks requests from other sites' pages. Clones share their settings.
#[derive(Clone)]
pub struct Guard(Arc<Allowed>);

struct Allowed {
    names: Vec<String>,
    origins: Vec<String>,
    members: Members,
}

impl Guard {
    /// Creates a guard that accepts the members' names, these extra names, and pages from these
    /// origins.
    pub fn new(members: Members, names: Vec<String>, origins: Vec<String>) -> Self {
        Self(Arc::new(Allowed { names, origins, members }))
    }

    /// Applies the guard to all of these routes.
    pub fn protect(self, routes: Router) -> Router {
        routes.layer(middleware::from_fn_with_state(self, pass))
    }

    /// Checks a request. Returns the request's origin if that origin is another site that is
    /// allowed to read the response (CORS).
    fn check(&self, request: &Request) -> Result<Option<HeaderValue>, Problem> {
        let (headers, authority) = (request.headers(), authority(request)?);
        if !may_be_a_browser(headers) {
            return Ok(None);
        }
        let is_allowed =
            |origin: &&HeaderValue| self.0.origins.iter().any(|known| known.as_bytes() == origin.as_bytes());
        if let Some(origin) = headers.get(ORIGIN).filter(is_allowed) {
            return Ok(Some(origin.clone()));
        }
        let host = authority.as_ref().map_or("", Authority::host);
        if !self.is_known(host) {
            return Err(Problem::new(
                StatusCode::MISDIRECTED_REQUEST,
                "WRONG_HOST",
                format!(
                    "browsers may not address this member as {host:?}; to allow that, add the name to http_names in \
                     its configuration"
                ),
            ));
        }
        let only_reads = matches!(*request.method(), Method::GET | Method::HEAD);
        match foreign(headers, authority.as_ref()) {
            Some(who) if !only_reads => Err(Problem::new(
                StatusCode::FORBIDDEN,
                "FOREIGN_ORIGIN",
                format!(
                    "a page of another site ({who}) sent this request; to allow that, add its origin to http_origins"
                ),
            )),
            _ if only_reads && request.uri().path() == PULSE_PATH => {
                let is_page = |origin: &&HeaderValue| neighbours::is_page(origin, &self.0.members.all(), &self.0.names);
                Ok(headers.get(ORIGIN).filter(is_page).cloned())
            }
            _ => Ok(None),
        }
    }

    fn is_known(&self, host: &str) -> bool {
        let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
        let same = |name: &str| is_same_host(name, host);
        bare.parse::<IpAddr>().is_ok()
            || same("localhost")
            || self.0.names.iter().any(|name| same(name))
            || self.0.members.all().iter().any(|member| same(host_of(&member.client_address)))
    }
}

/// An address without its port.
fn host_of(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

/// Returns the host that the request names. HTTP/2 puts the host in the URI, and HTTP/1.1 puts it
/// in the `Host` header. A request meant for a proxy has it in both places. A host that can't be
/// parsed counts as missing.
fn authority(request: &Request) -> Result<Option<Authority>, Problem> {
    let named = request.headers().get_all(HOST).iter().map(HeaderValue::as_bytes);
    let named = named.chain(request.uri().authority().map(|authority| authority.as_str().as_bytes()));
    let mut named =
        named.filter_map(|host| Authority::try_from(host).ok()).filter(|authority| !authority.as_str().contains('@'));
    let first = named.next();
    if named.all(|other| Some(&other) == first.as_ref()) {
        Ok(first)
    } else {
        Err(Problem::invalid("the request names two different hosts"))
    }
}

/// Whether a browser may have sent this request, judging by headers that a page can't remove.
///
/// Browsers send both `Sec-Fetch-Site` and `Sec-Fetch-Mode`, or neither. That distinguishes them
/// from Node's `fetch`, which also sends `Accept-Language`, but sends `Sec-Fetch-Mode` without
/// `Sec-Fetch-Site`.
fn may_be_a_browser(headers: &HeaderMap) -> bool {
    let says = |name: &HeaderName| headers.contains_key(name);
    let resembles_one = says(&ACCEPT_LANGUAGE) || has_engine(headers);
    says(&ORIGIN) || says(&FETCH_SITE) || (resembles_one && !says(&FETCH_MODE))
}

fn has_engine(headers: &HeaderMap) -> bool {
    headers.get(USER_AGENT).is_some_and(|agent| {
        ENGINES.iter().any(|engine| agent.as_bytes().windows(engine.len()).any(|part| part == *engine))
    })
}

/// The site of the requesting page, unless that is this member's own site.
fn foreign(headers: &HeaderMap, authority: Option<&Authority>) -> Option<String> {
    let text = |name| headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned());
    let is_own = |page: &String| {
        let host = page.split_once("://").and_then(|(_, rest)| rest.split('/').next());
        host.zip(authority).is_some_and(|(host, own)| host.eq_ignore_ascii_case(own.as_str()))
    };
    let (origin, referer) = (text(ORIGIN), text(REFERER));
    let is_foreign = match (headers.get(FETCH_SITE).map(HeaderValue::as_bytes), &origin) {
        // `none` means that the user typed the address.
        (Some(site), _) => !matches!(site, b"same-origin" | b"none"),
        (None, Some(origin)) => !is_own(origin),
        // Old browsers send forms without an origin.
        (None, None) => has_engine(headers) && !referer.as_ref().is_some_and(is_own),
    };
    is_foreign.then(|| origin.or(referer).unwrap_or_else(|| "origin not given".to_owned()))
}

async fn pass(State(guard): State<Guard>, request: Request, next: Next) -> Response {
    let is_preflight =
        request.method() == Method::OPTIONS && request.headers().contains_key(ACCESS_CONTROL_REQUEST_METHOD);
    let is_pulse = request.uri().path() == PULSE_PATH;
    let (mut response, origin) = match guard.check(&request) {
        Ok(Some(origin)) if is_preflight => (preflight(), Some(origin)),
        Ok(origin) => (next.run(request).await, origin),
        Err(problem) => (problem.into_response(), None),
    };
    let headers = response.headers_mut();
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(RESOURCE_POLICY, HeaderValue::from_static("same-origin"));
    headers.insert(REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    let of_page = headers.remove(CONTENT_SECURITY_POLICY);
    let of_page = of_page.map(|policy| neighbours::widen(&policy, &guard.0.members.all()).unwrap_or(policy));
    headers.insert(CONTENT_SECURITY_POLICY, of_page.unwrap_or(RUN_NOTHING));
    if is_pulse || !guard.0.origins.is_empty() {
        headers.append(VARY, HeaderValue::from_static("Origin"));
    }
    if let Some(origin) = origin {
        headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, EXPOSED);
        // Allow credentials for `/v1/pulse`, because Firefox presents its client certificate to
        // another member only in a request with credentials. The response is the same for all
        // callers, so the page gains no rights.
        if is_pulse {
            headers.insert(ACCESS_CONTROL_ALLOW_CREDENTIALS, HeaderValue::from_static("true"));
        }
    }
    response
}

/// The response to a CORS preflight request.
fn preflight() -> Response {
    let allowed = [
        (ACCESS_CONTROL_ALLOW_METHODS, METHODS),
        (ACCESS_CONTROL_ALLOW_HEADERS, HEADERS),
        (ACCESS_CONTROL_MAX_AGE, HeaderValue::from_static("600")),
    ];
    (StatusCode::NO_CONTENT, allowed, Body::empty()).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIREFOX: &str = "Mozilla/5.0 (X11; Linux x86_64; rv:60.0) Gecko/20100101 Firefox/60.0";

    fn headers(headers: &[(&'static str, &'static str)]) -> HeaderMap {
        let header = |(name, value): &(&'static str, &'static str)| {
            (HeaderName::from_static(name), HeaderValue::from_static(value))
        };
        headers.iter().map(header).collect()
    }

    #[test]
    fn another_site_is_detected_from_the_browsers_headers() {
        let is_foreign = |said| foreign(&headers(said), Some(&Authority::from_static("node1:7601"))).is_some();
        assert!(!is_foreign(&[]), "curl says nothing");
        assert!(!is_foreign(&[("sec-fetch-site", "same-origin"), ("origin", "http://node1:7601")]));
        assert!(!is_foreign(&[("sec-fetch-site", "none")]), "typed into the address bar");
        assert!(is_foreign(&[("sec-fetch-site", "cross-site")]));
        assert!(is_foreign(&[("sec-fetch-site", "same-site")]), "another port of the same machine");
        // Without TLS, browsers send only `Origin`.
        assert!(!is_foreign(&[("origin", "http://node1:7601")]));
        assert!(is_foreign(&[("origin", "http://node1:3000")]));
        assert!(is_foreign(&[("origin", "null")]));
        // A form in an old browser.
        assert!(is_foreign(&[("user-agent", FIREFOX)]));
        assert!(is_foreign(&[("user-agent", FIREFOX), ("referer", "http://evil.example/http://node1:7601")]));
        assert!(!is_foreign(&[("user-agent", FIREFOX), ("referer", "http://node1:7601/v1/kv")]));
    }

    #[test]
    fn programs_are_distinguished_from_browsers() {
        for program in [
            &[][..],
            &[("user-agent", "curl/8.5.0"), ("accept", "*/*")],
            &[("user-agent", "python-requests/2.32"), ("accept-encoding", "gzip, deflate")],
            &[("user-agent", "Mozilla/5.0 (Windows NT 10.0; en-US) PowerShell/7.4.0")],
            &[("user-agent", "node"), ("accept-language", "*"), ("sec-fetch-mode", "cors")],
        ] {
            assert!(!may_be_a_browser(&headers(program)), "{program:?}");
        }
        for browser in [
            &[("user-agent", FIREFOX)][..],
            // In Firefox, a page can set any `User-Agent`.
            &[("user-agent", "curl/8.5.0"), ("accept-language", "en")],
            &[("user-agent", "curl/8.5.0"), ("accept-language", "")],
            &[("origin", "null")],
            &[("sec-fetch-mode", "no-cors"), ("sec-fetch-site", "cross-site")],
        ] {
            assert!(may_be_a_browser(&headers(browser)), "{browser:?}");
        }
    }
}
