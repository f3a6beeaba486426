//! Keeps the values of environment variables out of messages and records.
//!
//! The worker's own messages quote a URL as the file writes it. But services repeat parts of a
//! request in their errors and in `Location`, so such text passes through here.

use std::collections::BTreeMap;

use percent_encoding::percent_decode_str;
use ringfence_input::values;

use super::template::url_encoded;

/// A shorter text may occur by chance, so it is hidden only in messages, and only as a whole word.
const DISTINCT_BYTES: usize = 6;

/// The variables that a definition uses.
#[derive(Clone, Default)]
pub(super) struct Secrets(Vec<Spelling>);

/// One way in which a variable's value, or a part of it, may come back.
#[derive(Clone)]
struct Spelling {
    text: String,
    variable: String,
    /// Stands for the text in a stored path. No valid path has its angle brackets.
    mark: String,
}

impl Secrets {
    pub fn new(variables: &BTreeMap<String, String>) -> Self {
        let mut all = Vec::new();
        for (name, value) in variables {
            let value = values::bare(value);
            // A value may be a whole URL, or a header such as `Bearer TOKEN`.
            let parts = value.split(['/', '?', '&', '=', ' ', ':']).filter(|part| part.len() >= DISTINCT_BYTES);
            let spellings = [value].into_iter().chain(parts).flat_map(|text| {
                let decoded = percent_decode_str(text).decode_utf8_lossy().into_owned();
                [text.to_owned(), url_encoded(text), decoded, text.replace('\\', "\\\\").replace('"', "\\\"")]
            });
            all.extend(spellings.enumerate().filter(|(_, text)| !text.is_empty()).map(|(number, text)| Spelling {
                text,
                variable: format!("${{{name}}}"),
                mark: format!("<{name}.{number}>"),
            }));
        }
        all.sort_by_key(|spelling| std::cmp::Reverse(spelling.text.len()));
        Self(all)
    }

    /// Replaces each value in a message with `${NAME}`.
    pub fn hide(&self, message: &str) -> String {
        self.replace(message, 1, |spelling| &spelling.variable)
    }

    /// Replaces each value in a path with a mark, so that the path can be stored.
    pub fn mask(&self, path: &str) -> String {
        self.replace(path, DISTINCT_BYTES, |spelling| &spelling.mark)
    }

    /// Reverses [`Secrets::mask`]. Returns `None` if the definition no longer has a variable.
    pub fn unmask(&self, path: &str) -> Option<String> {
        let path = self.0.iter().fold(path.to_owned(), |path, it| path.replace(&it.mark, &it.text));
        (!path.contains('<')).then_some(path)
    }

    fn replace(&self, mut rest: &str, bytes_min: usize, with: fn(&Spelling) -> &String) -> String {
        let mut out = String::new();
        while let Some(letter) = rest.chars().next() {
            let found = self.0.iter().filter(|it| it.text.len() >= bytes_min).find_map(|it| {
                let after = rest.strip_prefix(&it.text)?;
                let is_word = !out.ends_with(char::is_alphanumeric) && !after.starts_with(char::is_alphanumeric);
                (is_word || it.text.len() >= DISTINCT_BYTES).then(|| (with(it).as_str(), after))
            });
            let (text, after) = found.unwrap_or_else(|| rest.split_at(letter.len_utf8()));
            out.push_str(text);
            rest = after;
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_and_their_parts_are_hidden_and_paths_restored() {
        let variables = [("HOOK", "https://chat/in/s3cr3t-part"), ("KEY", "a+b/c=d e\r\n"), ("PIN", "50")];
        let secrets = Secrets::new(&variables.map(|(name, value)| (name.to_owned(), value.to_owned())).into());
        let message = "503 für /in/s3cr3t-part?k=a%2Bb%2Fc%3Dd%20e&pin=50";
        assert_eq!(secrets.hide(message), "503 für /in/${HOOK}?k=${KEY}&pin=${PIN}");
        let path = "/in/s3cr3t-part/jobs/50?${KEY}";
        let stored = secrets.mask(path);
        assert!(!stored.contains("s3cr3t"), "{stored}");
        assert_eq!((secrets.unmask(&stored).as_deref(), Secrets::default().unmask(&stored)), (Some(path), None));
    }
}
