//! Redis' patterns: `*`, `?`, `[a-z]`, `[^a]` and `\`.

use crate::{limits::PATTERN_BYTES_MAX, reply::Error};

/// Checks a pattern's length, and returns the literal prefix that every matching name has.
pub fn prefix(pattern: &[u8]) -> Result<&[u8], Error> {
    if pattern.len() > PATTERN_BYTES_MAX {
        return Err(Error::new(format!("ERR a pattern may have at most {PATTERN_BYTES_MAX} bytes")));
    }
    Ok(pattern.split(|byte| b"*?[\\".contains(byte)).next().unwrap_or_default())
}

/// Whether a name matches a pattern. Matching backtracks only to the last `*`, so its running time
/// is never exponential.
pub fn matches(mut pattern: &[u8], mut name: &[u8]) -> bool {
    let mut retry = None;
    while let [byte, rest @ ..] = name {
        if let [b'*', after @ ..] = pattern {
            (pattern, retry) = (after, Some((after, rest)));
        } else if let Some(after) = accept(pattern, *byte) {
            (pattern, name) = (after, rest);
        } else if let Some((after, later)) = retry {
            (pattern, name, retry) = (after, later, later.get(1..).map(|rest| (after, rest)));
        } else {
            return false;
        }
    }
    pattern.iter().all(|byte| *byte == b'*')
}

/// Returns the rest of the pattern, if its first element matches the byte.
fn accept(pattern: &[u8], byte: u8) -> Option<&[u8]> {
    match pattern {
        [] => None,
        [b'?', rest @ ..] => Some(rest),
        [b'[', b'^', class @ ..] => Some(in_class(class, byte)).filter(|(found, _)| !found).map(|(_, rest)| rest),
        [b'[', class @ ..] => Some(in_class(class, byte)).filter(|(found, _)| *found).map(|(_, rest)| rest),
        [b'\\', own, rest @ ..] | [own, rest @ ..] => (*own == byte).then_some(rest),
    }
}

fn in_class(mut class: &[u8], byte: u8) -> (bool, &[u8]) {
    let mut found = false;
    loop {
        let (one, other, rest) = match class {
            [] => return (found, class),
            [b']', rest @ ..] => return (found, rest),
            [b'\\', own, rest @ ..] => (own, own, rest),
            [one, b'-', other, rest @ ..] => (one, other, rest),
            [own, rest @ ..] => (own, own, rest),
        };
        found |= (one.min(other)..=one.max(other)).contains(&&byte);
        class = rest;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_as_in_redis() {
        let both = |pattern: &str, yes: &str, no: &str| {
            assert!(matches(pattern.as_bytes(), yes.as_bytes()), "{pattern} {yes}");
            assert!(!matches(pattern.as_bytes(), no.as_bytes()), "{pattern} {no}");
            assert!(yes.as_bytes().starts_with(prefix(pattern.as_bytes()).unwrap()));
        };
        both("h?llo", "hello", "hllo");
        both("h*llo", "hllo", "hllox");
        both("*a*b", "aabab", "aaba");
        both("a**", "a", "");
        both("h[ae]llo", "hallo", "hillo");
        both("h[^e]llo", "hallo", "hello");
        both("h[c-a]llo", "hbllo", "hdllo");
        both("a\\*", "a*", "ab");
        both("a[b", "ab", "a[");
        both(&"a*".repeat(200), &"a".repeat(400), &"a".repeat(199));
    }
}
