//! Parses the endpoint lists that users write.

use ringfence_input::typed::{self, Unclear};

/// The endpoints of the local cluster that `scripts/cluster` starts. `ringfenced --dev` listens on
/// the first port.
pub const DEFAULT: &str = "http://127.0.0.1:7601,7602,7603";

/// Members' URLs, at least one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoints(pub Vec<String>);

impl Endpoints {
    /// The same members, reached with TLS.
    pub fn with_tls(&self) -> Self {
        Self(self.0.iter().map(|url| url.replacen("http://", "https://", 1)).collect())
    }
}

/// Why a list of endpoints can't be parsed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.describe("`endpoints`"))]
#[non_exhaustive]
pub enum EndpointsError {
    /// The list is empty.
    Empty,
    /// The list contains shell syntax that can't be resolved.
    Unclear {
        /// The whole list.
        text: String,
        /// The cause, and what to write instead.
        why: Unclear,
    },
    /// The scheme is neither `http` nor `https`.
    Scheme(String),
    /// Host or port is missing or wrong.
    Address(String),
}

impl EndpointsError {
    /// Returns the error message. `source` names the flag, argument or variable that the list came
    /// from.
    pub fn describe(&self, source: &str) -> String {
        match self {
            Self::Empty => format!("no member is named; {source} lists some, for example 10.0.0.1:7601,10.0.0.2:7601"),
            Self::Unclear { text, why } => format!("`{text}` in {source} {why}"),
            Self::Scheme(item) => {
                format!("`{item}` in {source} has a scheme that isn't http or https; write for example http://db1:7601")
            }
            Self::Address(item) => format!(
                "`{item}` in {source} is not host:port; write for example 10.0.0.1:7601, [::1]:7601 or http://db1:7601"
            ),
        }
    }
}

/// Parses a list such as `http://a:1,b:2,3`. Each item is a URL, a `host:port`, or just a port,
/// which uses the previous item's host. Commas, semicolons and spaces separate the items.
///
/// # Errors
/// See [`EndpointsError`].
pub fn parse(text: &str) -> Result<Endpoints, EndpointsError> {
    let mut urls: Vec<String> = Vec::new();
    let mut before = ("http", "127.0.0.1".to_owned());
    // Strip all quotes, whether they surround the whole list or single items. Addresses never
    // contain quotes.
    let unquoted = text.replace(['"', '\'', '“', '”', '„', '‘', '’'], " ");
    let list = typed::value(&unquoted, typed::variable)
        .map_err(|why| EndpointsError::Unclear { text: text.to_owned(), why })?;
    for item in list.split([',', ';']).flat_map(str::split_whitespace) {
        let (scheme, host, port) = one(item, (before.0, &before.1))?;
        let url = format!("{scheme}://{host}:{port}");
        if !urls.contains(&url) {
            urls.push(url);
        }
        before = (scheme, host);
    }
    if urls.is_empty() { Err(EndpointsError::Empty) } else { Ok(Endpoints(urls)) }
}

/// Parses one item into its scheme, host and port. `before` holds the previous item's scheme and
/// host, which serve as defaults.
fn one(item: &str, before: (&'static str, &str)) -> Result<(&'static str, String, u16), EndpointsError> {
    let wrong = || EndpointsError::Address(item.to_owned());
    let port_of = |text: &str| match text.parse::<u16>() {
        Ok(port) if port > 0 && text.bytes().all(|byte| byte.is_ascii_digit()) => Ok(port),
        _ => Err(wrong()),
    };
    if item.bytes().all(|byte| byte.is_ascii_digit()) {
        return Ok((before.0, before.1.to_owned(), port_of(item)?));
    }
    let (scheme, rest) = match item.split_once("://") {
        None => (before.0, item),
        Some((scheme, rest)) if scheme.eq_ignore_ascii_case("http") => ("http", rest),
        Some((scheme, rest)) if scheme.eq_ignore_ascii_case("https") => ("https", rest),
        Some(_) => return Err(EndpointsError::Scheme(item.to_owned())),
    };
    let (host, port) = rest.trim_end_matches('/').rsplit_once(':').ok_or_else(wrong)?;
    let bracketed = host.starts_with('[') && host.ends_with(']') && host.len() > 2;
    let plain = !host.is_empty() && !host.contains([':', '/', '@', '[', ']', '?', '#', ' ']);
    if !(bracketed || plain) {
        return Err(wrong());
    }
    Ok((scheme, host.to_owned(), port_of(port)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn urls(text: &str) -> Vec<String> {
        parse(text).expect("is a list").0
    }

    #[test]
    fn the_default_is_the_local_cluster() {
        assert_eq!(urls(DEFAULT), ["http://127.0.0.1:7601", "http://127.0.0.1:7602", "http://127.0.0.1:7603"]);
    }

    #[test]
    fn scheme_and_host_may_be_left_out() {
        assert_eq!(urls("db1:7601, db2:7601,"), ["http://db1:7601", "http://db2:7601"]);
        assert_eq!(urls("http://db1:1,2"), ["http://db1:1", "http://db1:2"]);
        assert_eq!(urls("7601"), ["http://127.0.0.1:7601"]);
        assert_eq!(urls("[::1]:7601/"), ["http://[::1]:7601"]);
        assert_eq!(urls("a:1,a:1"), ["http://a:1"], "one member once");
    }

    #[test]
    fn quotes_spaces_and_semicolons_are_accepted() {
        let two = ["http://db1:7601", "http://db2:7601"];
        for list in [
            "\"db1:7601,db2:7601\"\r",
            "'db1:7601','db2:7601'",
            "db1:7601 db2:7601",
            "HTTP://db1:7601/ ; http://db2:7601//",
        ] {
            assert_eq!(urls(list), two, "{list}");
        }
        assert!(matches!(parse("$NO_SUCH_HOST:7601"), Err(EndpointsError::Unclear { .. })));
    }

    #[test]
    fn an_item_without_a_scheme_inherits_the_previous_one() {
        assert_eq!(urls("https://a:1,b:2,3"), ["https://a:1", "https://b:2", "https://b:3"]);
        assert_eq!(urls("a:1,https://b:2"), ["http://a:1", "https://b:2"]);
        assert_eq!(parse("a:1,[::1]:2").expect("is a list").with_tls().0, ["https://a:1", "https://[::1]:2"]);
    }

    #[test]
    fn invalid_endpoints_are_refused() {
        assert_eq!(parse(" , "), Err(EndpointsError::Empty));
        for scheme in ["ftp://a:1", "httpss://a:1"] {
            assert_eq!(parse(scheme), Err(EndpointsError::Scheme(scheme.to_owned())));
        }
        for wrong in
            ["db1", "db1:", "db1:0", "db1:70000", ":7601", "a:b:1", "::1:7601", "http://a:1/path", "a:+1", "u@a:1"]
        {
            assert_eq!(parse(wrong), Err(EndpointsError::Address(wrong.to_owned())), "{wrong}");
        }
    }
}
