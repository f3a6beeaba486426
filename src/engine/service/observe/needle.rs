//! Matches the text of an operator's search.

use ringfence_core::SessionId;

/// Search text, which matches as a case-insensitive substring. Empty text matches everything.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Needle(String);

impl Needle {
    pub fn new(typed: &[u8]) -> Self {
        let typed = String::from_utf8_lossy(typed);
        Self(lowercase(typed.trim_matches(|letter: char| letter.is_whitespace() || letter == '\u{feff}')))
    }

    pub fn is_in(&self, text: impl AsRef<[u8]>) -> bool {
        let (text, needle) = (text.as_ref(), self.0.as_bytes());
        let Some(first) = needle.first() else { return true };
        if needle.is_ascii() {
            let matches = |part: &[u8]| part[0].to_ascii_lowercase() == *first && part.eq_ignore_ascii_case(needle);
            return text.windows(needle.len()).any(matches);
        }
        !text.is_ascii() && lowercase(&String::from_utf8_lossy(text)).contains(&self.0)
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether the text is the whole name, in any case.
    pub fn is_all_of(&self, name: &[u8]) -> bool {
        if self.0.is_ascii() {
            return name.eq_ignore_ascii_case(self.0.as_bytes());
        }
        !name.is_ascii() && lowercase(&String::from_utf8_lossy(name)) == self.0
    }

    /// Picks up to `limit` candidates whose names match. Exact names come first.
    pub fn pick<T>(&self, candidates: impl Iterator<Item = T>, name: impl Fn(&T) -> &[u8], limit: usize) -> Vec<T> {
        let mut exact = Vec::new();
        let mut partial = Vec::new();
        for candidate in candidates {
            if self.is_all_of(name(&candidate)) {
                exact.push(candidate);
            } else if partial.len() < limit && self.is_in(name(&candidate)) {
                partial.push(candidate);
            }
        }
        exact.into_iter().chain(partial).take(limit).collect()
    }

    /// Whether the text is the start of a session's id in hex. The text must have at least six
    /// digits, since fewer would match by chance.
    pub fn begins(&self, session: SessionId) -> bool {
        let digits = self.0.len();
        (6..=16).contains(&digits) && u64::from_str_radix(&self.0, 16) == Ok(session.0 >> (64 - 4 * digits))
    }
}

/// Lowercases each letter separately. `str::to_lowercase` treats a word's final sigma differently,
/// which would break substring matches.
fn lowercase(text: &str) -> String {
    text.chars().flat_map(char::to_lowercase).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_found_as_people_type_it() {
        let needle = |typed: &str| Needle::new(typed.as_bytes());
        assert!(needle("\u{feff} MIGR\r\n").is_in(b"\xff/Migrate") && needle("größe").is_in("a/GRÖßE"));
        assert!(needle(" ").is_in("") && !needle("migrate").is_in("migr") && !needle("ö").is_in("o"));
        let session = SessionId(0x0a1b_2c3d_0000_0001);
        assert!(needle("0A1B2C").begins(session) && needle("0a1b2c3d00000001").begins(session));
        assert!(!needle("0a").begins(session) && !needle("a1b2c3").begins(session));
    }

    #[test]
    fn exact_names_come_first() {
        let names = ["a/job", "b", "b/job", "c/job", "job"];
        let picked = Needle::new(b"JOB").pick(names.into_iter(), |name| name.as_bytes(), 3);
        assert_eq!(picked, ["job", "a/job", "b/job"]);
    }
}
