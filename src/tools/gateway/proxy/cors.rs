//! Cross-origin requests. A route without origins leaves them to its service.

use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, header};

use super::{refusal::Refusal, route::Route};
use crate::outgoing::{Body, full};

fn is_allowed(route: &Route, origin: &HeaderValue) -> bool {
    route.cors.iter().any(|allowed| {
        // Browsers send an origin in lower case, without a slash or the scheme's usual port.
        let allowed = allowed.trim_end_matches('/').to_ascii_lowercase();
        let usual_port = if allowed.starts_with("https:") { ":443" } else { ":80" };
        allowed == "*" || origin == allowed.trim_end_matches(usual_port)
    })
}

/// Answers a preflight request, which carries no token. Returns `None` for other requests.
pub(super) fn preflight<B>(route: &Route, request: &Request<B>) -> Option<Result<Response<Body>, Refusal>> {
    if route.cors.is_empty() || request.method() != Method::OPTIONS {
        return None;
    }
    let asked = request.headers();
    let method = asked.get(header::ACCESS_CONTROL_REQUEST_METHOD)?;
    if !is_allowed(route, asked.get(header::ORIGIN)?) {
        return Some(Err(Refusal::new(StatusCode::FORBIDDEN, "ORIGIN_REFUSED", "the route doesn't allow this origin")));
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

/// Replaces the service's decision about an origin with the route's.
pub(super) fn allow(route: &Route, origin: Option<HeaderValue>, headers: &mut HeaderMap) {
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
