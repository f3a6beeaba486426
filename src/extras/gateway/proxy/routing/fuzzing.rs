//! Entry points for fuzzers. Each takes any bytes, and panics only if the routing has a bug.

use http::uri::PathAndQuery;
use percent_encoding::percent_decode_str;

use super::{
    index::{Index, Stored},
    record::RouteRecord,
};

/// The routes to fuzz against: each path, and whether it needs a token.
const ROUTES: [(&str, bool); 5] =
    [("/", false), ("/admin", true), ("/admin/public", false), ("/api", false), ("/api/keys", true)];

/// Normalizations that a server may apply to a path, in the order in which common servers apply
/// them.
const STEPS: [fn(&str) -> String; 10] = [
    without_host,
    without_parameters,
    decoded,
    decoded,
    |path| path.split(['?', '#', '\0']).next().unwrap_or_default().to_owned(),
    |path| path.replace('\\', "/"),
    without_parameters,
    |path| map_segments(path, as_windows),
    resolved,
    |path| path.to_uppercase().to_lowercase(),
];

fn map_segments(path: &str, map: fn(&str) -> &str) -> String {
    path.split('/').map(map).collect::<Vec<_>>().join("/")
}

fn without_host(path: &str) -> String {
    let rest = path.starts_with("//").then(|| path.trim_start_matches('/'));
    rest.map_or(path, |rest| rest.find('/').map_or("/", |slash| &rest[slash..])).to_owned()
}

fn without_parameters(path: &str) -> String {
    map_segments(path, |segment| segment.split(';').next().unwrap_or_default())
}

fn decoded(path: &str) -> String {
    let mut pieces = path.split("%u00");
    let mut plain = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let is_escape = piece.as_bytes().get(..2).is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit));
        plain.extend([if is_escape { "%" } else { "%u00" }, piece]);
    }
    percent_decode_str(&plain).decode_utf8_lossy().into_owned()
}

fn as_windows(segment: &str) -> &str {
    match segment.trim_end_matches("::$DATA").trim_end_matches(' ') {
        "(S(x))" => "",
        dots @ ("." | "..") => dots,
        name => name.trim_end_matches(['.', ' ']),
    }
}

/// Merges repeated slashes, and resolves `.` and `..` segments.
fn resolved(path: &str) -> String {
    let mut segments = Vec::new();
    for segment in path.split('/') {
        match segment {
            "" | "." => {}
            ".." => drop(segments.pop()),
            _ => segments.push(segment),
        }
    }
    format!("/{}", segments.join("/"))
}

pub(super) fn index_of<R: AsRef<[u8]>>(records: impl IntoIterator<Item = R>) -> Index {
    let mut index = Index::default();
    for (number, record) in records.into_iter().enumerate() {
        index.add(number, &Stored::new(record.as_ref(), RouteRecord::parse(record.as_ref())), None);
    }
    index
}

/// Fuzzes request paths, one on each line. If the gateway admits a path without a token, then
/// applying any subset of `STEPS` to that path must not yield a protected path.
pub fn gateway_paths(bytes: &[u8]) {
    let index = index_of(ROUTES.map(|(path, jwt)| format!(r#"{{"path":"{path}","to":"a","jwt":{jwt}}}"#)));
    for line in bytes.split(|byte| *byte == b'\n') {
        let Ok(target) = PathAndQuery::try_from(line) else { continue };
        let path = target.path();
        if !path.starts_with('/') || !index.find("a", path, "GET").is_ok_and(|number| !ROUTES[number].1) {
            continue;
        }
        let mut readings = vec![path.to_owned()];
        for step in STEPS {
            readings.extend(readings.iter().map(|reading| step(reading)).collect::<Vec<_>>());
            readings.sort_unstable();
            readings.dedup();
        }
        for reading in readings {
            let is_below =
                |route: &str| reading.strip_prefix(route).is_some_and(|it| it.is_empty() || it.starts_with('/'));
            let route = ROUTES.iter().rfind(|(route, _)| is_below(route));
            assert!(route.is_none_or(|(_, jwt)| !jwt), "{path} passes without a token, and may be read as {reading}");
        }
    }
}

/// Fuzzes a route record, stored beside a catch-all route without authentication. A valid record
/// must survive a round trip, and match its own path. If an invalid record names `/admin`, that
/// path must not fall through to the catch-all.
pub fn gateway_routes(bytes: &[u8]) {
    let index = index_of([br#"{"path":"/","to":"a"}"#, bytes]);
    match RouteRecord::parse(bytes) {
        Ok(route) => {
            let stored = serde_json::to_vec(&route).unwrap_or_default();
            assert!(serde_json::from_slice::<RouteRecord>(&stored).is_ok_and(|again| again.checks_like(&route)));
            let found = index.find(
                route.host.as_deref().unwrap_or("a"),
                &route.path,
                route.methods.first().map_or("GET", |it| it),
            );
            assert!(!route.jwt || found != Ok(0), "{route:?}");
        }
        Err(why) => {
            let text = String::from_utf8_lossy(bytes);
            let found = index.find("a", "/admin/users", "GET");
            assert!(!text.contains(r#""path":"/admin""#) || text.contains("host") || found != Ok(0), "{why}");
        }
    }
}
