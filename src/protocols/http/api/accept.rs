//! Checks media types against a request's `Accept` header.

use axum::http::{HeaderMap, header::ACCEPT};

/// Whether the client accepts this media type. A client that lists no media types accepts every
/// type.
pub fn accepts(headers: &HeaderMap, kind: &str) -> bool {
    let kind = kind.split(';').next().unwrap_or_default();
    let family = kind.split('/').next().unwrap_or_default();
    let named = headers.get_all(ACCEPT).iter().filter_map(|accept| accept.to_str().ok());
    let mut ranges = named.flat_map(|accept| accept.split(',')).filter(|range| !range.trim().is_empty()).peekable();
    if ranges.peek().is_none() {
        return true;
    }
    let fitting = ranges.filter_map(|range| {
        let (name, parameters) = range.split_once(';').unwrap_or((range, ""));
        let name = name.trim().to_ascii_lowercase();
        let precision = match name.split_once('/') {
            _ if name == kind => 2,
            Some((named, "*")) if named == family => 1,
            Some(("*", "*")) => 0,
            _ => return None,
        };
        Some((precision, !is_refused(parameters)))
    });
    // The most specific media range wins.
    fitting.max_by_key(|(precision, _)| *precision).is_some_and(|(_, takes)| takes)
}

/// Whether the weight is 0, which means "not acceptable".
fn is_refused(parameters: &str) -> bool {
    let mut weights = parameters.split(';').filter_map(|parameter| parameter.trim().strip_prefix("q="));
    weights.any(|weight| weight.trim().parse::<f32>().is_ok_and(|weight| weight <= 0.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_listed_media_types_are_accepted() {
        let takes = |accept: &str, kind| {
            let headers = HeaderMap::from_iter([(ACCEPT, accept.parse().unwrap())]);
            accepts(&headers, kind)
        };
        let (text, json) = ("text/plain; charset=utf-8", "application/json");
        assert!(accepts(&HeaderMap::new(), text));
        for accept in ["*/*", "", "text/*", "TEXT/plain;q=0.1", "text/plain, application/json, */*", "a/b, */* ; q=0.5"]
        {
            assert!(takes(accept, text), "{accept}");
        }
        for accept in ["application/json", "application/*", "text/html", "text/plain;q=0, */*", "text/plain; q=0.0"] {
            assert!(!takes(accept, text), "{accept}");
        }
        assert!(takes("application/*+json, application/json", json) && !takes("application/*+json", json));
    }
}
