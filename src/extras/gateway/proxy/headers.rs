//! The headers that a proxy removes and adds (RFC 9110, section 7.6).

use std::{collections::BTreeMap, net::IpAddr};

use http::{HeaderMap, HeaderName, HeaderValue, Request, StatusCode, header, uri::Authority};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

use super::{
    header_names::{HOP_BY_HOP, SUBJECT, canonical, is_read_as},
    refusal::Refusal,
    routing::RouteRecord,
};

/// Headers that are never forwarded. `trailer` is listed because trailers are dropped. Some
/// services would use `x-original-url` or `x-rewrite-url` instead of the path, which would bypass
/// the routes.
const NEVER_FORWARDED: [&str; 6] = [SUBJECT, "host", "expect", "trailer", "x-original-url", "x-rewrite-url"];
const FORWARDED_FOR: &str = "x-forwarded-for";
const VIA: &str = "1.1 ringfence";
/// A request that has passed through this many gateways is in a routing loop.
const HOPS_MAX: usize = 8;
const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b'%');

/// The sender of a request.
pub(super) struct Caller {
    pub peer: IpAddr,
    /// The subject of the caller's verified token.
    pub subject: Option<String>,
    pub uses_tls: bool,
    /// Whether the caller is a trusted proxy. If so, its forwarding headers are kept.
    pub is_proxy: bool,
}

impl Caller {
    /// Returns the client's address. If the peer is a trusted proxy, that is the last
    /// `X-Forwarded-For` entry. Otherwise it is the peer's own address.
    pub fn address(&self, headers: &HeaderMap) -> IpAddr {
        let named = self.is_proxy.then(|| str::from_utf8(items(headers, FORWARDED_FOR).last()?).ok()).flatten();
        let parse = |text: &str| text.parse().ok().or_else(|| Some(text.parse::<std::net::SocketAddr>().ok()?.ip()));
        named.and_then(parse).unwrap_or(self.peer).to_canonical()
    }

    pub fn used_https(&self, headers: &HeaderMap) -> bool {
        self.uses_tls || (self.is_proxy && items(headers, "x-forwarded-proto").any(|scheme| scheme == b"https"))
    }
}

/// Applies a route's header rules. Setting a header replaces all its existing values.
pub(super) fn edit(headers: &mut HeaderMap, remove: &[String], set: &BTreeMap<String, String>) {
    let is_named = |name: &&HeaderName| remove.iter().chain(set.keys()).any(|known| is_read_as(name, known));
    for name in headers.keys().filter(is_named).cloned().collect::<Vec<_>>() {
        headers.remove(name);
    }
    headers.extend(set.iter().filter_map(|(name, value)| name.parse::<HeaderName>().ok().zip(value.parse().ok())));
}

/// Returns the host and port that a request asks for.
pub(super) fn authority<B>(request: &Request<B>) -> Result<Option<Authority>, Refusal> {
    let mut hosts = request.headers().get_all(header::HOST).iter();
    let authority = match (request.uri().authority(), hosts.next(), hosts.next()) {
        (None, None, _) => return Ok(None),
        (_, _, Some(_)) => None,
        (Some(authority), ..) => Some(authority.clone()),
        (None, Some(host), None) => Authority::try_from(host.as_bytes()).ok(),
    };
    // Accept only plain host names. A service might read `admin.example,x` as the host of another
    // route.
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b".-_:[]".contains(&byte);
    let authority = authority.filter(|authority| authority.as_str().bytes().all(is_plain));
    authority.map(Some).ok_or_else(|| Refusal::bad_request("a request needs exactly one valid Host header"))
}

fn items<'a>(headers: &'a HeaderMap, name: &'static str) -> impl Iterator<Item = &'a [u8]> {
    let values = headers.get_all(name).into_iter();
    values.flat_map(|value| value.as_bytes().split(|byte| *byte == b',')).map(<[u8]>::trim_ascii)
}

/// Whether the headers ask for a WebSocket. Other upgrades aren't forwarded: a tunnel that speaks
/// HTTP/2 would bypass the routes.
pub(super) fn is_websocket(headers: &HeaderMap) -> bool {
    headers.get(header::UPGRADE).is_some_and(|protocol| protocol.as_bytes().eq_ignore_ascii_case(b"websocket"))
}

pub(super) fn remove_hop_by_hop(headers: &mut HeaderMap, keep_upgrade: bool) {
    if headers.contains_key(header::TRANSFER_ENCODING) {
        headers.remove(header::CONTENT_LENGTH);
    }
    let named: Vec<_> = items(headers, "connection").filter_map(|name| HeaderName::from_bytes(name).ok()).collect();
    for name in named.iter().map(HeaderName::as_str).chain(HOP_BY_HOP) {
        headers.remove(name);
    }
    if keep_upgrade {
        headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
        headers.insert(header::UPGRADE, HeaderValue::from_static("websocket"));
    }
}

/// Returns the headers to send to the service.
pub(super) fn forwarded<B>(request: &Request<B>, caller: &Caller, route: &RouteRecord) -> Result<HeaderMap, Refusal> {
    let mut headers = request.headers().clone();
    if items(&headers, "via").filter(|hop| *hop == VIA.as_bytes()).count() >= HOPS_MAX {
        return Err(Refusal::new(StatusCode::LOOP_DETECTED, "LOOP", "a route leads back to the gateway"));
    }
    remove_hop_by_hop(&mut headers, request.method() == http::Method::GET && is_websocket(request.headers()));
    for name in request.headers().keys() {
        let read_as: String = name.as_str().bytes().map(canonical).map(char::from).collect();
        let is_forwarding = read_as.starts_with("x-forwarded-") || read_as == "forwarded" || read_as == "x-real-ip";
        let is_trusted = caller.is_proxy && *name == *read_as;
        if NEVER_FORWARDED.contains(&&*read_as) || (is_forwarding && !is_trusted) {
            headers.remove(name);
        }
    }
    let subject = caller.subject.as_deref().map(|subject| utf8_percent_encode(subject, ESCAPED).to_string());
    let host = authority(request)?;
    let added = [
        (SUBJECT, subject.as_deref()),
        ("host", host.as_ref().filter(|_| route.keep_host).map(Authority::as_str)),
        ("x-forwarded-host", host.as_ref().map(Authority::as_str)),
        ("x-forwarded-proto", Some(if caller.uses_tls { "https" } else { "http" })),
        ("x-forwarded-prefix", Some(route.stripped()).filter(|prefix| !prefix.is_empty())),
    ];
    for (name, value) in added {
        if let Some(Ok(value)) = value.map(str::parse) {
            headers.entry(name).or_insert(value);
        }
    }
    join(&mut headers, FORWARDED_FOR, ", ", Some(&caller.peer.to_canonical().to_string()));
    join(&mut headers, "via", ", ", Some(VIA));
    // HTTP/2 may split cookies into several headers, but HTTP/1.1 allows only one.
    join(&mut headers, "cookie", "; ", None);
    edit(&mut headers, &route.remove_request_headers, &route.set_request_headers);
    Ok(headers)
}

/// Merges all values of a header into one line, and appends `last` if given.
fn join(headers: &mut HeaderMap, name: &'static str, separator: &str, last: Option<&str>) {
    let values: Vec<_> =
        headers.get_all(name).iter().map(HeaderValue::as_bytes).chain(last.map(str::as_bytes)).collect();
    if !values.is_empty()
        && let Ok(line) = HeaderValue::from_bytes(&values.join(separator.as_bytes()))
    {
        headers.insert(name, line);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ambiguous_host_is_refused() {
        let is_taken = |host| authority(&Request::get("/").header("host", host).body(()).unwrap()).is_ok();
        for host in ["a.example", "A_b.example.:80", "[::1]:80"] {
            assert!(is_taken(host), "{host}");
        }
        for host in ["a.example,x", "a.example;x", "x@a.example", "a.example/x", "a%2eexample", "a.example x"] {
            assert!(!is_taken(host), "{host}");
        }
    }
}
