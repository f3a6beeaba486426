//! Names in URL paths. The names of keys, locks and elections are arbitrary bytes, and may contain
//! slashes.
//!
//! `/v1/kv/config/colour` and `/v1/kv/config%2Fcolour` are the same key. Clients and proxies remove
//! the segments `.` and `..` from paths, so a name with such a segment is refused unless the
//! slashes around the segment are percent-encoded.

use bytes::Bytes;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};

use crate::Problem;

/// Decides which characters stay unescaped in generated paths and parameters.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b'/');

/// The meaning of a `+`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Plus {
    /// A literal plus, as in paths.
    IsPlus,
    /// A space, as in query parameters.
    IsSpace,
}

/// Matches a path against a template, and returns the part of the path that fills the template's
/// braces. Returns an empty string if the template has no braces, and `None` if the path doesn't
/// match.
pub fn fit<'a>(template: &str, path: &'a str) -> Option<&'a str> {
    let Some((before, after)) = around(template) else {
        let bare = path.strip_suffix('/').unwrap_or(path);
        return (template == bare).then_some("");
    };
    let name = path.strip_prefix(before)?.strip_suffix(after)?;
    (!name.is_empty()).then_some(name)
}

/// The length of a template's fixed suffix. If two templates match, the template with the longer
/// suffix wins.
pub fn precision(template: &str) -> usize {
    around(template).map_or(usize::MAX, |(_, after)| after.len())
}

fn around(template: &str) -> Option<(&str, &str)> {
    let (before, rest) = template.split_once('{')?;
    Some((before, rest.split_once('}')?.1))
}

/// Decodes the name in a path.
///
/// # Errors
/// Fails if the name has a `.` or `..` segment, or invalid percent-encoding.
pub fn name(raw: &str) -> Result<Bytes, Problem> {
    for part in raw.split('/') {
        let part = decode(part, Plus::IsPlus)?;
        if part == b"." || part == b".." {
            let detail = "clients and proxies take . and .. out of paths; write the slashes around them as %2F";
            return Err(Problem::invalid(detail));
        }
    }
    Ok(decode(raw, Plus::IsPlus)?.into())
}

/// Decodes percent-encoded text.
///
/// # Errors
/// Fails if a `%` isn't followed by two hex digits.
pub fn decode(text: &str, plus: Plus) -> Result<Vec<u8>, Problem> {
    let is_code = |code: &str| code.len() >= 2 && code.bytes().take(2).all(|digit| digit.is_ascii_hexdigit());
    if text.split('%').skip(1).any(|rest| !is_code(rest)) {
        return Err(Problem::invalid("a % must be followed by two hex digits; write %25 for a literal %"));
    }
    let text = if plus == Plus::IsSpace { text.replace('+', " ") } else { text.to_owned() };
    Ok(percent_decode_str(&text).collect())
}

/// Percent-encodes bytes for a path or a parameter.
pub fn encode(bytes: &[u8]) -> String {
    percent_encode(bytes, ENCODED).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn templates_match_names_that_contain_slashes() {
        assert_eq!(fit("/v1/kv/{key}", "/v1/kv/a/b%2Fc"), Some("a/b%2Fc"));
        assert_eq!(fit("/v1/kv/{prefix}/", "/v1/kv/a/b/"), Some("a/b"));
        assert_eq!(fit("/v1/locks/{name}/hold", "/v1/locks/jobs/nightly/hold"), Some("jobs/nightly"));
        assert_eq!(fit("/v1/locks/{name}/hold", "/v1/locks/hold"), None);
        assert_eq!(fit("/v1/kv/{key}", "/v1/kv/"), None);
        assert_eq!((fit("/v1/kv", "/v1/kv/"), fit("/v1/kv", "/v1/kv")), (Some(""), Some("")));
    }

    #[test]
    fn names_are_bytes() {
        assert_eq!(name("a//b%2F%00+%C3%9F").unwrap(), "a//b/\0+ß");
        assert_eq!(name("ß").unwrap(), "ß", "as some clients send it");
        assert_eq!(name("a%2F..%2Fb").unwrap(), "a/../b");
        for wrong in ["a/../b", "..", "a/%2e%2E/b", "./a", "100%", "%zz", "%c"] {
            assert_eq!(name(wrong).unwrap_err().status, 400, "{wrong}");
        }
        assert_eq!(name(&encode("ä b/%".as_bytes())).unwrap(), "ä b/%");
    }
}
