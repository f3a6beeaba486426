//! Authenticates each request once, for all protocols.

use http::{HeaderMap, header::AUTHORIZATION};
use parking_lot::Mutex;
use ringfence_listen::{Connection, http::Identify};
use ringfence_service::{Callers, Service};

/// The header in which etcd clients send their token.
const TOKEN: &str = "token";

/// Returns the service for a connection's requests that have no token.
pub fn connected(callers: &Callers, connection: &Connection) -> Service {
    let address = connection.tcp().peer_addr().ok().map(|address| address.ip());
    let name = connection.certificate_name();
    callers.connected(address, name.as_ref().map(|name| &*name.0), || connection.is_own_user() == Some(true))
}

/// Returns the function that attaches the caller's `Service` to each HTTP request of a connection.
/// The protocols retrieve the service with [`Service::for_request`].
pub fn identify(callers: &Callers, connection: &Connection) -> Identify {
    let connected = connected(callers, connection);
    let callers = callers.clone();
    // Most connections have one token, and remembering it spares each request two shared locks.
    let last = Mutex::new(None::<(String, Service)>);
    let by_token = move |connected: &Service, token: &str| {
        let mut last = last.lock();
        if let Some((_, service)) = last.as_ref().filter(|(known, _)| known == token) {
            return service.clone();
        }
        let service = callers.identify(connected, Some(token));
        // A rejected token may yet become valid, as when its issuer's new key arrives.
        if !service.meter().is_for_rejected() {
            *last = Some((token.to_owned(), service.clone()));
        }
        service
    };
    Box::new(move |head| {
        let service = token(&head.headers).map_or_else(|| connected.clone(), |token| by_token(&connected, token));
        head.extensions.insert(service);
    })
}

fn token(headers: &HeaderMap) -> Option<&str> {
    let text = |name: &str| headers.get(name)?.to_str().ok().map(str::trim).filter(|text| !text.is_empty());
    let authorization = text(AUTHORIZATION.as_str()).and_then(|shown| match shown.split_once(' ') {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => Some(token.trim()),
        // An unsupported authentication scheme.
        Some(_) => None,
        None => Some(shown),
    });
    authorization.or_else(|| text(TOKEN))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_are_read_from_each_supported_header() {
        let of = |name: &'static str, value: &'static str| {
            let mut headers = HeaderMap::new();
            headers.insert(name, value.parse().unwrap());
            token(&headers).map(str::to_owned)
        };
        for (name, value) in
            [("authorization", "Bearer t"), ("authorization", "bearer  t "), ("authorization", "t"), ("token", "t")]
        {
            assert_eq!(of(name, value).as_deref(), Some("t"), "{name}: {value}");
        }
        assert_eq!(of("authorization", "Basic dDp0"), None);
        assert_eq!(of("authorization", ""), None);
    }
}
