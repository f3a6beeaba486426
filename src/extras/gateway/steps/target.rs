//! The destination of a step's request: a URL, or a path at a registered service.

use std::convert::Infallible;
use std::fmt;

use http::Uri;
use http::uri::{PathAndQuery, Scheme};

use super::template::{Piece, Text, Values};

#[derive(Debug, Clone)]
pub(super) struct Target {
    pub origin: Origin,
    /// The path and the query. Template fields are allowed only here, so a run's data can't choose
    /// the host.
    pub path: Text,
    /// The text in the file, without its query.
    written: String,
}

impl PartialEq for Target {
    fn eq(&self, other: &Self) -> bool {
        self.origin == other.origin && self.path == other.path
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Origin {
    /// The scheme and the authority.
    Url(String),
    Service(String),
}

const FORMS: &str = "write a URL like https://bank.example/charge, or a registered service like shop/bank:/charge";
/// Maximum length of a `Location` to poll, which is stored in the run's record.
const LOCATION_BYTES_MAX: usize = 2048;

impl Target {
    /// Parses a step's `run` or `undo`. Errors don't quote the text, which may contain a secret.
    pub(super) fn parse(written: &str, Text(mut pieces): Text) -> Result<Self, String> {
        let text = sample(&Text(pieces.clone()));
        let has_fields = pieces.len() > 1 || matches!(pieces[..], [Piece::Field(_)]);
        let misplaced = "a field is allowed only in the path or the query, after the host's slash";
        let (before, after) = text.split_once(":/").ok_or(if has_fields { misplaced } else { FORMS })?;
        if text.contains(char::is_whitespace) {
            return Err("it contains a space; in a path, write %20".to_owned());
        }
        let is_http = ["http", "https"].iter().any(|scheme| before.eq_ignore_ascii_case(scheme));
        let (origin, length) = match (is_http, after.strip_prefix('/')) {
            (true, Some(rest)) => {
                (url(&text)?, text.len() - rest.len() + rest.find(['/', '?', '#']).unwrap_or(rest.len()))
            }
            (false, None) => {
                ringfence_patterns::check_name(before)
                    .map_err(|error| error.to_string().replace(&format!("{before:?}"), "of the service"))?;
                format!("/{after}")
                    .parse::<PathAndQuery>()
                    .map_err(|error| format!("the path is not valid: {error}"))?;
                (Origin::Service(before.to_owned()), before.len() + 1)
            }
            _ => return Err(FORMS.to_owned()),
        };
        match pieces.first_mut() {
            Some(Piece::Literal(first)) if first.len() > length || !has_fields => {
                *first = format!("/{}", first[length..].strip_prefix('/').unwrap_or(&first[length..]));
            }
            _ => return Err(misplaced.to_owned()),
        }
        // A question mark between braces belongs to a field.
        let query = written.match_indices('?').map(|(at, _)| &written[..at]).find(|it| it.rfind('{') <= it.rfind('}'));
        Ok(Self { origin, path: Text(pieces), written: query.unwrap_or(written).trim().to_owned() })
    }

    /// The path and the query for one run.
    pub(super) fn path(&self, values: &Values<'_>) -> Result<String, String> {
        let (path, sample) = (self.path.as_url(values)?, sample(&self.path));
        let parts = without_query(&path).split('/').zip(without_query(&sample).split('/'));
        // Refuse a field that makes a segment empty, `.` or `..`. Servers collapse such segments,
        // even encoded ones, so the request would reach another path.
        match parts.filter(|(part, written)| part != written).find(|(part, _)| matches!(*part, "" | "." | "..")) {
            Some((part, _)) => Err(format!("a field makes {part:?} a part of the path")),
            None => Ok(path),
        }
    }
}

/// Returns the text with `x` in place of each field, for checking its syntax.
fn sample(text: &Text) -> String {
    let Ok(text) = text.join(|_| Ok::<_, Infallible>("x".to_owned()));
    text
}

fn without_query(path: &str) -> &str {
    path.split('?').next().unwrap_or_default()
}

fn url(text: &str) -> Result<Origin, String> {
    let url: Uri = text.parse().map_err(|error| format!("the URL is not valid: {error}"))?;
    let authority = url.authority().filter(|authority| !authority.host().is_empty()).ok_or("the URL has no host")?;
    if authority.as_str().contains('@') {
        return Err("the URL contains a user; set Authorization in the step's `headers` instead".to_owned());
    }
    // Refuse an invalid port, because the HTTP client would silently use the default port instead.
    if authority.as_str() != authority.host() && authority.port_u16().is_none_or(|port| port == 0) {
        return Err("the URL's port is not a number from 1 to 65535".to_owned());
    }
    Ok(Origin::Url(format!("{}://{authority}", url.scheme_str().unwrap_or_default())))
}

/// Resolves a `Location` to a path and query on the host that sent the `Location`. Other hosts are
/// refused, because the step's headers may carry secrets.
pub(super) fn resolve(called: &Uri, location: &str) -> Result<String, &'static str> {
    const INVALID: &str = "is not a URL";
    let location = location.trim().split('#').next().unwrap_or_default();
    let head = location.split(['/', '?']).next().unwrap_or_default();
    let path = if head.contains(':') || location.starts_with("//") {
        let url = if head.is_empty() { format!("http:{location}") } else { location.to_owned() };
        let url: Uri = url.parse().map_err(|_| INVALID)?;
        // Accept a URL without a port, whatever its scheme: a service behind a proxy often knows
        // neither its public scheme nor its port.
        let port = called.port_u16().unwrap_or(if called.scheme() == Some(&Scheme::HTTPS) { 443 } else { 80 });
        let is_same = url.host().zip(called.host()).is_some_and(|(host, own)| host.eq_ignore_ascii_case(own));
        if !is_same || url.port_u16().is_some_and(|other| other != port) {
            return Err("is on another host");
        }
        url.query().map_or_else(|| url.path().to_owned(), |query| format!("{}?{query}", url.path()))
    } else if location.starts_with('/') {
        location.to_owned()
    } else if head.is_empty() {
        format!("{}{location}", called.path())
    } else {
        let (mut folder, mut rest) = (called.path().rsplit_once('/').unwrap_or_default().0, location);
        while let Some((dots @ ("." | ".."), after)) = rest.split_once('/') {
            (folder, rest) = (if dots == "." { folder } else { folder.rsplit_once('/').unwrap_or_default().0 }, after);
        }
        format!("{folder}/{rest}")
    };
    if path.len() > LOCATION_BYTES_MAX {
        return Err("has more than 2048 bytes");
    }
    path.parse::<PathAndQuery>().map(|_| path).map_err(|_| INVALID)
}

/// Shows neither variables' values nor the query, because errors are stored in the cluster, and
/// both often carry API keys.
impl fmt::Display for Target {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.written)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::steps::template::Scope;

    #[test]
    fn a_value_cannot_escape_its_url_segment() {
        let scope = Scope { variable: &|_| None, earlier: &[], undone: None };
        let target = Target::parse("", Text::parse("http://bank/a/{input}/pay?for={input}", scope).unwrap()).unwrap();
        let path = |input: &str| {
            let data = format!(r#"{{"input":{input}}}"#);
            target.path(&Values { id: "", key: "", data: serde_json::from_str(&data).unwrap() })
        };
        assert_eq!(path(r#""../ä?#&""#).unwrap(), "/a/..%2F%C3%A4%3F%23%26/pay?for=..%2F%C3%A4%3F%23%26");
        for input in [r#""""#, r#"".""#, r#""..""#, "null", "[1]"] {
            assert!(path(input).is_err(), "{input}");
        }
    }

    #[test]
    fn a_missing_optional_field_removes_its_parameter_but_no_part_of_the_path() {
        let scope = Scope { variable: &|_| None, earlier: &[], undone: None };
        let values = Values { id: "", key: "", data: serde_json::from_str(r#"{"input":{"a":"","n":null}}"#).unwrap() };
        for (written, path) in [
            ("s:/p?b={input.b?}&a={input.a?}&n={input.n?}&c=x{input.c?}", Some("/p?a=&c=x")),
            ("s:/{input.b?a b}?b={input.b?}", Some("/a%20b")),
            ("s:/p/{input.b?}", None),
        ] {
            let target = Target::parse(written, Text::parse(written, scope).unwrap()).unwrap();
            assert_eq!(target.path(&values).ok().as_deref(), path, "{written}");
        }
    }

    #[test]
    fn a_location_stays_on_the_host() {
        let called = Uri::from_static("https://bank/v1/pay/now?key=1");
        for (location, path) in [
            ("/jobs/1?a=b:c#top", Ok("/jobs/1?a=b:c")),
            ("jobs/1", Ok("/v1/pay/jobs/1")),
            ("./../jobs/1", Ok("/v1/jobs/1")),
            ("?job=1", Ok("/v1/pay/now?job=1")),
            ("http://BANK/jobs/1?a", Ok("/jobs/1?a")),
            ("//bank:443/jobs/1", Ok("/jobs/1")),
            ("https://bank:8443/jobs/1", Err("is on another host")),
            ("//other/jobs/1", Err("is on another host")),
            ("https://bank@other/jobs/1", Err("is on another host")),
            ("/jobs 1", Err("is not a URL")),
        ] {
            assert_eq!(resolve(&called, location), path.map(str::to_owned), "{location}");
        }
    }
}
