//! Keeps the values of environment variables out of messages and records.
//!
//! The worker's own messages quote a URL as the file writes it. But services repeat parts of a
//! request in their errors, in `Location` and in their results, so such text passes through here.

use std::collections::BTreeMap;

use percent_encoding::percent_decode_str;
use ring::hmac;
use ringfence_input::values;
use serde_json::value::RawValue;

use super::template::{Data, quoted, url_encoded};

/// A shorter text may occur by chance, so it is hidden only in messages, and only as a whole word.
const DISTINCT_BYTES: usize = 6;
/// A part of a value that has only letters, and at most this many, is taken for a word such as
/// `Bearer` or `orders`. Results keep it.
const WORD_BYTES_MAX: usize = 15;
/// The hexadecimal digits of a seal's checksum.
const CHECK_DIGITS: usize = 12;

/// The variables that a definition uses.
#[derive(Clone, Default)]
pub(super) struct Secrets(Vec<Spelling>);

/// One way in which a variable's value, or a part of it, may come back.
#[derive(Clone)]
struct Spelling {
    text: String,
    name: String,
    /// Stands for the text in a stored path. No valid path has its angle brackets.
    mark: String,
    /// Whether the text is replaced in results too.
    is_sealed: bool,
}

impl Spelling {
    /// Stands for the text in a run's results. The checksum tells a changed value from the
    /// original, and keeps a run's input from asking for a secret by its name.
    fn seal(&self, run: &str) -> String {
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, self.text.as_bytes()), run.as_bytes());
        let check = tag.as_ref()[..CHECK_DIGITS / 2].iter().fold(0, |check, byte| (check << 8) | u64::from(*byte));
        format!("${{{}#{check:0CHECK_DIGITS$x}}}", self.name)
    }
}

/// The text as the usual encoders and decoders of URLs, forms and JSON return it.
fn spellings(text: &str) -> [String; 8] {
    let (encoded, decode) = (url_encoded(text), |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned());
    let mut lower_case = encoded.clone();
    encoded.match_indices('%').for_each(|(at, _)| lower_case[at..at + 3].make_ascii_lowercase());
    let (in_path, in_form) = (encoded.replace("%2F", "/"), encoded.replace("%20", "+"));
    [
        text.to_owned(),
        encoded,
        lower_case,
        in_path,
        in_form,
        decode(text),
        decode(&text.replace('+', " ")),
        escaped(text),
    ]
}

fn escaped(text: &str) -> String {
    let quoted = quoted(text);
    quoted[1..quoted.len() - 1].to_owned()
}

/// Rewrites the JSON strings for which `change` returns a text. All else stays byte for byte.
fn change_strings(mut rest: &str, change: impl Fn(String) -> Option<String>) -> String {
    let mut out = String::new();
    while let Some(at) = rest.find('"') {
        out.push_str(&rest[..at]);
        let string = serde_json::Deserializer::from_str(&rest[at..]).into_iter::<&RawValue>().next();
        let Some(string) = string.and_then(Result::ok).map(RawValue::get) else { return out + &rest[at..] };
        let changed = serde_json::from_str(string).ok().and_then(&change).map(|text| quoted(&text));
        out.push_str(changed.as_deref().unwrap_or(string));
        rest = &rest[at + string.len()..];
    }
    out + rest
}

/// Finds the seals in a text, each as its variable's name and its checksum.
pub(super) fn seals(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let found = text.split("${").skip(1).filter_map(|rest| rest.split_once('}')?.0.split_once('#'));
    found.filter(|(_, check)| check.len() == CHECK_DIGITS && check.bytes().all(|digit| digit.is_ascii_hexdigit()))
}

impl Secrets {
    /// `origins` are the services' addresses. Results keep those, so that a service can move while
    /// open runs have links to it.
    pub fn new(variables: &BTreeMap<String, String>, origins: &[&str]) -> Self {
        let mut all = Vec::<Spelling>::new();
        for (name, value) in variables {
            let value = values::bare(value);
            // A value may be a whole URL, or a header such as `Bearer TOKEN`.
            let parts = value.split(' ').chain(value.split(['/', '?', '&', '=', ' ', ':']));
            let texts = [value].into_iter().chain(parts.filter(|part| part.len() >= DISTINCT_BYTES));
            let spellings = texts.flat_map(|text| {
                let is_address = origins.iter().any(|origin| {
                    origin.contains(text) || text.strip_prefix(origin).is_some_and(|rest| rest.starts_with(['/', ':']))
                });
                let is_word = text.len() <= WORD_BYTES_MAX && text.chars().all(char::is_alphabetic);
                let is_credential = value.rsplit(' ').next() == Some(text);
                let is_sealed = text.len() >= DISTINCT_BYTES && !is_address && (is_credential || !is_word);
                spellings(text).map(|text| (text, is_sealed))
            });
            for (number, (text, is_sealed)) in spellings.enumerate().filter(|(_, (text, _))| !text.is_empty()) {
                all.push(Spelling { text, name: name.clone(), mark: format!("<{name}.{number}>"), is_sealed });
            }
        }
        all.sort_by_key(|spelling| std::cmp::Reverse(spelling.text.len()));
        Self(all)
    }

    /// Replaces each value in a message with `${NAME}`.
    pub fn hide(&self, message: &str) -> String {
        let hide = |text: &str| self.replace(text, |_| true, |it| format!("${{{}}}", it.name));
        // Each JSON library escapes other characters, so look into the decoded strings first.
        hide(&change_strings(message, |text| Some(hide(&text)).filter(|hidden| *hidden != text)))
    }

    /// Replaces each value in a result's strings with a seal, so that the result can be stored.
    pub fn seal(&self, result: Data, run: &str) -> Data {
        if !self.0.iter().any(|it| it.is_sealed) {
            return result;
        }
        let seal =
            |text: String| Some(self.replace(&text, |it| it.is_sealed, |it| it.seal(run))).filter(|it| *it != text);
        RawValue::from_string(change_strings(result.get(), seal)).expect("only the contents of strings have changed")
    }

    /// Reverses [`Secrets::seal`], except for variables that are gone or have another value.
    /// Returns `None` if the data has no seal.
    pub fn unseal(&self, data: &RawValue, run: &str) -> Option<Data> {
        seals(data.get()).next()?;
        let json =
            self.0.iter().fold(data.get().to_owned(), |json, it| json.replace(&it.seal(run), &escaped(&it.text)));
        RawValue::from_string(json).ok()
    }

    /// Replaces each value in a path with a mark, so that the path can be stored.
    pub fn mask(&self, path: &str) -> String {
        self.replace(path, |it| it.text.len() >= DISTINCT_BYTES, |it| it.mark.clone())
    }

    /// Reverses [`Secrets::mask`]. Returns `None` if the definition no longer has a variable.
    pub fn unmask(&self, path: &str) -> Option<String> {
        let path = self.0.iter().fold(path.to_owned(), |path, it| path.replace(&it.mark, &it.text));
        (!path.contains('<')).then_some(path)
    }

    fn replace(&self, mut rest: &str, applies: fn(&Spelling) -> bool, with: impl Fn(&Spelling) -> String) -> String {
        let present: Vec<_> = self.0.iter().filter(|it| applies(it) && rest.contains(&it.text)).collect();
        let mut out = String::new();
        while let Some(letter) = rest.chars().next() {
            let found = present.iter().find(|it| {
                let is_word =
                    |after: &str| !out.ends_with(char::is_alphanumeric) && !after.starts_with(char::is_alphanumeric);
                rest.strip_prefix(&it.text).is_some_and(|after| it.text.len() >= DISTINCT_BYTES || is_word(after))
            });
            match found {
                Some(spelling) => out.push_str(&with(spelling)),
                None => out.push(letter),
            }
            rest = &rest[found.map_or(letter.len_utf8(), |it| it.text.len())..];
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
        let secrets = Secrets::new(&variables.map(|(name, value)| (name.to_owned(), value.to_owned())).into(), &[]);
        let message = "503 für /in/s3cr3t-part?k=a%2Bb%2Fc%3Dd%20e&pin=50";
        assert_eq!(secrets.hide(message), "503 für /in/${HOOK}?k=${KEY}&pin=${PIN}");
        let path = "/in/s3cr3t-part/jobs/50?${KEY}";
        let stored = secrets.mask(path);
        assert!(!stored.contains("s3cr3t"), "{stored}");
        assert_eq!((secrets.unmask(&stored).as_deref(), Secrets::default().unmask(&stored)), (Some(path), None));
    }

    fn with_key(key: &str) -> Secrets {
        let variables = [("AT", "http://bank:8000/orders"), ("KEY", key)];
        Secrets::new(&variables.map(|(name, value)| (name.to_owned(), value.to_owned())).into(), &["http://bank:8000"])
    }

    #[test]
    fn each_spelling_is_hidden_in_messages_and_comes_back_in_results() {
        let secrets = with_key("Bearer k3y/a+b=\"");
        for echo in
            [r#"k3y/a+b=\""#, r"k3y\/a\u002Bb\u003d\u0022", "k3y/a%2Bb%3D%22", "k3y%2fa%2bb%3d%22", r#"k3y/a b=\""#]
        {
            let json = format!(r#"{{"{echo}":["got {echo}"]}}"#);
            assert_eq!(secrets.hide(&json), r#"{"${KEY}":["got ${KEY}"]}"#);
            let stored = secrets.seal(RawValue::from_string(json.clone()).unwrap(), "1");
            assert!(!stored.get().contains("k3y"), "{stored}");
            let value = |json: &str| serde_json::from_str::<serde_json::Value>(json).unwrap();
            assert_eq!(value(secrets.unseal(&stored, "1").unwrap().get()), value(&json));
            for kept in [secrets.unseal(&stored, "2"), with_key("rotated").unseal(&stored, "1")] {
                assert_eq!(kept.unwrap().get(), stored.get());
            }
        }
    }

    #[test]
    fn a_result_keeps_addresses_words_numbers_and_its_spelling() {
        let json = r#"["http://bank:8000/orders/1", "Bearer", "${KEY}", 1.123456, "\u00e4\/", "\ud800"]"#;
        assert_eq!(with_key("Bearer 123456").seal(RawValue::from_string(json.to_owned()).unwrap(), "1").get(), json);
    }
}
