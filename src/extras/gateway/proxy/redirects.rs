//! Rewrites a service's redirects, so that they lead through the gateway.

use http::{HeaderMap, HeaderValue, Uri, header, uri::Authority};

use crate::outgoing::uri;

/// The parts of a forwarded request that are needed to rewrite its redirects.
pub(super) struct Redirects<'a> {
    pub instance: &'a str,
    /// The forwarded `Host` header, or `None` if the instance's address was sent as the host.
    pub host: Option<&'a HeaderValue>,
    /// The prefix that the route removed from `path`.
    pub prefix: &'a str,
    pub path: &'a str,
}

impl Redirects<'_> {
    pub fn rewrite(&self, headers: &mut HeaderMap) {
        for name in [header::LOCATION, header::CONTENT_LOCATION] {
            if let Some(location) = headers.get_mut(name)
                && let Some(Ok(outside)) =
                    self.outside(&String::from_utf8_lossy(location.as_bytes())).map(|it| it.parse())
            {
                *location = outside;
            }
        }
    }

    /// Rewrites a location for the client, or returns `None` if it must stay unchanged. The result
    /// has no host, so the client keeps the host that it used.
    fn outside(&self, location: &str) -> Option<String> {
        let rest =
            if location.starts_with('/') && !location.starts_with("//") { location } else { self.own(location)? };
        let path = rest.split(['?', '#']).next().unwrap_or_default();
        // A service that obeys `X-Forwarded-Prefix` has added the prefix itself.
        let has_prefix = path.strip_prefix(self.prefix).is_some_and(|below| below.is_empty() || below.starts_with('/'));
        let is_same_path = path.trim_end_matches('/') == self.path.trim_end_matches('/');
        let prefix = if has_prefix && !is_same_path { "" } else { self.prefix };
        let outside = format!("{prefix}{}{rest}", if path.is_empty() { "/" } else { "" });
        // Browsers read `//name` as a host, so prefix such a path with `/.` to keep it on this
        // host.
        Some(if outside.starts_with("//") || outside.starts_with("/\\") { format!("/.{outside}") } else { outside })
    }

    /// If the URL points at the service itself, returns the part after its host.
    fn own<'l>(&self, location: &'l str) -> Option<&'l str> {
        let (scheme, rest) = location.split_once("//")?;
        let (authority, rest) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
        let (authority, instance): (Authority, Uri) = (authority.parse().ok()?, uri(self.instance, "/").ok()?);
        let own_scheme = instance.scheme_str()?;
        let scheme = if scheme.is_empty() { own_scheme } else { scheme.strip_suffix(':')? };
        let port =
            |authority: &Authority, scheme| authority.port_u16().unwrap_or(if scheme == "https" { 443 } else { 80 });
        let is = |own: &Authority, own_scheme| {
            own.host().eq_ignore_ascii_case(authority.host()) && port(own, own_scheme) == port(&authority, scheme)
        };
        let host = self.host.and_then(|host| Authority::try_from(host.as_bytes()).ok());
        // If the service redirects to the client's host with another scheme, such as HTTPS, it does
        // so on purpose. Leave such a redirect unchanged.
        let is_own = is(instance.authority()?, scheme)
            || is(instance.authority()?, own_scheme)
            || (scheme == own_scheme && host.is_some_and(|host| is(&host, scheme)));
        (is_own && matches!(scheme, "http" | "https")).then_some(rest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_services_own_locations_change() {
        let host = HeaderValue::from_static("shop.example");
        let stripped = Redirects { instance: "10.0.0.7:8000", host: Some(&host), prefix: "/files", path: "/sub" };
        for (location, outside) in [
            ("/sub/?a=//b", Some("/files/sub/?a=//b")),
            ("/files/sub/", Some("/files/sub/")),
            ("/filesystem", Some("/files/filesystem")),
            ("https://10.0.0.7:8000/a#b", Some("/files/a#b")),
            ("http://10.0.0.7:8000?a", Some("/files/?a")),
            ("http://Shop.example:80/a", Some("/files/a")),
            ("https://shop.example/a", None),
            ("http://10.0.0.7:8001/a", None),
            ("//login.example/a", None),
            ("next?to=http://10.0.0.7:8000/", None),
        ] {
            assert_eq!(stripped.outside(location).as_deref(), outside, "{location}");
        }
        assert_eq!(Redirects { path: "/files", ..stripped }.outside("/files/").unwrap(), "/files/files/");
        let whole = Redirects { prefix: "", ..stripped };
        assert_eq!(whole.outside("http://10.0.0.7:8000//evil.example").unwrap(), "/.//evil.example");
    }
}
