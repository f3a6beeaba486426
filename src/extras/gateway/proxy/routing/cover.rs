//! Works out which hosts and paths a route record covers. For an invalid record, this module has to
//! guess, and prefers to cover too much. Otherwise, requests meant for that route could fall
//! through to a route with fewer checks.

use serde::Deserialize;
use serde_json::Value;

use super::{paths, record::RouteRecord};

/// If an invalid record names more paths than this, it is assumed to cover all paths. The same goes
/// for hosts.
const GUESSES_MAX: usize = 32;
/// Characters that begin a wildcard or a regular expression in the routes of other proxies and
/// frameworks.
const PATTERN_MARKS: [char; 12] = ['*', '?', '{', '[', '(', '<', ':', '$', '+', '\\', '^', '#'];

/// A path and everything below it, on one host or on all hosts.
#[derive(Clone, Debug, Default)]
pub(super) struct Cover {
    /// The host, or `None` for all hosts.
    pub host: Option<String>,
    pub names: Vec<String>,
    /// If the path is a pattern, the literal text between the last slash and the wildcard. The
    /// cover then includes every path whose next segment begins with this text, even if a more
    /// specific route matches.
    pub stem: Option<String>,
}

pub(super) fn host_key(host: &str) -> String {
    host.trim_end_matches('.').to_ascii_lowercase()
}

fn names(path: &str) -> Option<Vec<String>> {
    Some(paths::names(path)?.into_iter().map(|name| name.text).collect())
}

impl Cover {
    pub fn everything() -> Self {
        Self { stem: Some(String::new()), ..Self::default() }
    }

    pub fn of(route: &RouteRecord) -> Self {
        Self { host: route.host.as_deref().map(host_key), names: names(&route.path).unwrap_or_default(), stem: None }
    }

    /// Guesses what an invalid record was meant to cover. The list is empty if the record names no
    /// path.
    pub fn guess(record: &[u8]) -> Vec<Self> {
        let text = ringfence_input::text(record).unwrap_or_else(|_| String::from_utf8_lossy(record).into_owned());
        let paths = paths_in(&text);
        if paths.len() > GUESSES_MAX {
            return vec![Self::everything()];
        }
        let hosts = hosts_in(&text).map_or(vec![None], |hosts| hosts.into_iter().map(Some).collect());
        let covers = paths.iter().map(|path| Self::of_pattern(path).unwrap_or_else(Self::everything));
        covers.flat_map(|cover| hosts.iter().map(move |host| Self { host: host.clone(), ..cover.clone() })).collect()
    }

    fn of_pattern(pattern: &str) -> Option<Self> {
        let pattern = pattern.trim_start_matches(['^', '~', '=', ' ']).trim_end();
        let path = match pattern.split_once("://") {
            Some((_, rest)) => rest.find('/').map_or("", |slash| &rest[slash..]),
            None => pattern,
        };
        // Give up on patterns that could match any path: those with alternatives, dot segments or a
        // leading host name.
        let first = path.split('/').next().unwrap_or_default();
        if path.is_empty() || first.contains('.') || ["|", ",", " /", ".."].iter().any(|mark| path.contains(mark)) {
            return None;
        }
        let path = path.strip_suffix("/*").or(path.strip_suffix("/**")).unwrap_or(path);
        let Some(mark) = path.find(PATTERN_MARKS) else { return Some(Self { names: names(path)?, ..Self::default() }) };
        let (parent, stem) = path[..mark].rsplit_once('/').unwrap_or(("", &path[..mark]));
        let mut stem = stem.split(['.', '%']).next().unwrap_or_default().to_owned();
        // In a regular expression, these quantifiers can make the preceding character optional.
        if path[mark..].starts_with(['*', '?', '{']) {
            stem.pop();
        }
        let stem = names(&stem)?.into_iter().next().unwrap_or_default();
        Some(Self { host: None, names: names(parent)?, stem: Some(stem) })
    }
}

impl RouteRecord {
    /// Whether both routes match some request, and neither is more specific.
    pub(super) fn collides_with(&self, other: &Self) -> bool {
        let (own, others) = (Cover::of(self), Cover::of(other));
        let is_shared = |method: &String| other.methods.iter().any(|known| known.eq_ignore_ascii_case(method));
        (own.host, own.names) == (others.host, others.names)
            && (self.methods.iter().any(is_shared) || (self.methods.is_empty() && other.methods.is_empty()))
    }
}

/// Returns the hosts of an invalid record, if it is JSON and names them unambiguously.
fn hosts_in(text: &str) -> Option<Vec<String>> {
    #[derive(Deserialize)]
    struct Place {
        host: Value,
        hosts: Option<Value>,
    }
    let hosts = match serde_json::from_str(text).ok()? {
        Place { hosts: Some(_), .. } => return None,
        Place { host: Value::Array(hosts), .. } => hosts,
        Place { host, .. } => vec![host],
    };
    let plain = |host: &Value| {
        let host = host.as_str()?.trim();
        let host = host.split_once("://").map_or(host, |(_, rest)| rest).trim_end_matches('/');
        let host = host.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok()).map_or(host, |(host, _)| host);
        let is_plain = host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte));
        (is_plain && host.starts_with(|first: char| first.is_ascii_alphanumeric())).then(|| host_key(host))
    };
    (1..=GUESSES_MAX).contains(&hosts.len()).then(|| hosts.iter().map(plain).collect())?
}

/// Finds the values of all fields named `path` or `paths` in text that resembles JSON, TOML or
/// YAML.
fn paths_in(text: &str) -> Vec<String> {
    let (lower, mut paths) = (text.to_ascii_lowercase(), Vec::new());
    for (at, key) in lower.match_indices("path") {
        let rest = text[at + key.len()..].trim_start_matches(['s', 'S']).trim_start_matches(is_quote).trim_start();
        let Some(rest) = rest.strip_prefix([':', '=']).map(str::trim_start) else { continue };
        let (is_list, mut rest) = rest.strip_prefix('[').map_or((false, rest), |items| (true, items.trim_start()));
        while paths.len() <= GUESSES_MAX
            && let Some((path, after)) = value(rest)
        {
            paths.push(path);
            rest = after.trim_start_matches(|letter: char| letter == ',' || letter.is_whitespace());
            if !is_list {
                break;
            }
        }
    }
    paths
}

fn is_quote(letter: char) -> bool {
    "\"'“”‘’".contains(letter)
}

/// Reads a quoted string (with any kind of quotes) or an unquoted path. Returns the value and the
/// remaining text.
fn value(text: &str) -> Option<(String, &str)> {
    let mut strings = serde_json::Deserializer::from_str(text).into_iter::<String>();
    if let Some(Ok(string)) = strings.next() {
        return Some((string, &text[strings.byte_offset()..]));
    }
    if let Some(quoted) = text.strip_prefix(is_quote) {
        // If the closing quote is missing, the path may be truncated, so treat it as a prefix
        // pattern.
        return Some(
            quoted.split_once(is_quote).map_or((format!("{quoted}*"), ""), |(path, rest)| (path.into(), rest)),
        );
    }
    let end = text.find(|letter: char| letter.is_whitespace() || ",}]".contains(letter)).unwrap_or(text.len());
    text.starts_with('/').then(|| (text[..end].to_owned(), &text[end..]))
}
