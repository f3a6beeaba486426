//! CORS. If a route lists no origins, the gateway leaves CORS to the service.

use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, header};

use super::{headers, refusal::Refusal, routing::RouteRecord};
use crate::outgoing::{Body, full};

fn is_allowed(route: &RouteRecord, origin: &HeaderValue) -> bool {
    route.cors.iter().any(|allowed| {
        // Normalize the allowed origin as browsers do: lower case, without a trailing slash or the
        // default port.
        let allowed = allowed.trim_end_matches('/').to_ascii_lowercase();
        let usual_port = if allowed.starts_with("https:") { ":443" } else { ":80" };
        allowed == "*" || origin == allowed.trim_end_matches(usual_port)
    })
}

fn refusal() -> Refusal {
    Refusal::new(StatusCode::FORBIDDEN, "ORIGIN_REFUSED", "the route doesn't allow this origin")
}

/// Returns the method that a preflight request asks for, or `None` for other requests.
pub(super) fn asked_method<B>(request: &Request<B>) -> Option<&HeaderValue> {
    let is_preflight = request.method() == Method::OPTIONS && request.headers().contains_key(header::ORIGIN);
    is_preflight.then(|| request.headers().get(header::ACCESS_CONTROL_REQUEST_METHOD))?
}

/// Refuses a WebSocket unless its origin is the gateway's own or one that the route allows. The
/// gateway must check this itself, because browsers send no preflight for a WebSocket, and ignore
/// the CORS headers in the handshake's response (RFC 6455, section 10.2).
pub(super) fn check_websocket<B>(
    route: &RouteRecord,
    request: &Request<B>,
    caller: &headers::Caller,
) -> Result<(), Refusal> {
    if route.cors.is_empty() || !headers::is_websocket(request.headers()) {
        return Ok(());
    }
    let host = headers::authority(request)?;
    let is_own = |origin: &HeaderValue| {
        let Some((scheme, rest)) = origin.to_str().ok().and_then(|origin| origin.split_once("://")) else {
            return false;
        };
        // A proxy in front may have terminated TLS. So a page on the same host counts as
        // cross-origin only if the page was loaded over HTTP and this request was sent over HTTPS.
        (scheme == "https" || (scheme == "http" && !caller.used_https(request.headers())))
            && host.as_ref().is_some_and(|host| host == rest)
    };
    let mut origins = request.headers().get_all(header::ORIGIN).iter();
    origins.all(|origin| is_allowed(route, origin) || is_own(origin)).then_some(()).ok_or_else(refusal)
}

/// Answers a preflight request, which carries no token. Returns `None` for other requests.
pub(super) fn preflight<B>(route: &RouteRecord, request: &Request<B>) -> Option<Result<Response<Body>, Refusal>> {
    let method = asked_method(request).filter(|_| !route.cors.is_empty())?;
    let asked = request.headers();
    if !is_allowed(route, asked.get(header::ORIGIN)?) {
        return Some(Err(refusal()));
    }
    let mut response = Response::new(full(""));
    *response.status_mut() = StatusCode::NO_CONTENT;
    let headers = response.headers_mut();
    headers.insert(header::ACCESS_CONTROL_ALLOW_METHODS, method.clone());
    for names in asked.get_all(header::ACCESS_CONTROL_REQUEST_HEADERS) {
        headers.append(header::ACCESS_CONTROL_ALLOW_HEADERS, names.clone());
    }
    headers.insert(header::ACCESS_CONTROL_MAX_AGE, HeaderValue::from_static("600"));
    Some(Ok(response))
}

/// Sets a response's CORS headers from the route's settings, replacing those of the service.
pub(super) fn allow(route: &RouteRecord, origin: Option<HeaderValue>, headers: &mut HeaderMap) {
    if route.cors.is_empty() {
        return;
    }
    headers.remove(header::ACCESS_CONTROL_ALLOW_ORIGIN);
    headers.remove(header::ACCESS_CONTROL_ALLOW_CREDENTIALS);
    headers.append(header::VARY, HeaderValue::from_static("Origin"));
    let Some(origin) = origin.filter(|origin| is_allowed(route, origin)) else { return };
    if let Ok(names) = headers.keys().map(HeaderName::as_str).collect::<Vec<_>>().join(", ").parse() {
        headers.entry(header::ACCESS_CONTROL_EXPOSE_HEADERS).or_insert(names);
    }
    headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    if route.cors_credentials {
        headers.insert(header::ACCESS_CONTROL_ALLOW_CREDENTIALS, HeaderValue::from_static("true"));
    }
}
