//! Authenticates each request once, for all protocols.

use http::{HeaderMap, Request, header::AUTHORIZATION};
use ringfence_listen::CertificateName;
use ringfence_service::{Callers, trace::Trace};

/// The header in which etcd clients send their token.
const TOKEN: &str = "token";

/// If a request has credentials or a trace, attaches a `Service` that acts for that caller. The
/// protocols retrieve the service with [`ringfence_service::Service::for_request`].
pub fn identify<B>(callers: &Callers, mut request: Request<B>) -> Request<B> {
    let certificate = request.extensions().get::<CertificateName>().map(|CertificateName(name)| &**name);
    let (token, trace) = (token(request.headers()), request.extensions().get::<Trace>().copied());
    if token.is_some() || certificate.is_some() || trace.is_some() {
        let service = callers.identify(token, certificate, trace);
        request.extensions_mut().insert(service);
    }
    request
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
