//! Values as they come out of variables, flags and configurations, where no shell took off the
//! quotes or put in the variables.
//!
//! A Docker env file keeps the quotes around a value, a Windows editor leaves `\r` at its end, and
//! neither `--data-dir=~/rf` nor `data_dir = "$HOME/rf"` is looked at by a shell.

use std::{ffi::OsStr, path::PathBuf};

/// Quotes that stand around a whole value.
const QUOTES: &[(char, char)] = &[('"', '"'), ('\'', '\''), ('“', '”'), ('„', '“'), ('‘', '’')];

/// Why it isn't certain what is meant. Each is the rest of a sentence that begins with the value,
/// and says what to write.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unclear {
    /// One quote at one end.
    #[error("has a quote at one end alone; write it without quotes")]
    Quote,
    /// A variable that nobody set.
    #[error("names the variable {0}, which is not set or empty; set it, or write the value itself")]
    Variable(String),
    /// What a shell would do.
    #[error("has {0}, which only a shell understands; write the value itself")]
    Shell(&'static str),
    /// What an environment file has behind a value.
    #[error("has a # after a blank; no comment can stand there: leave it out, or put quotes around all of the value")]
    Comment,
    /// Where a path is wanted.
    #[error("is a URL; write the path alone")]
    Url,
    /// Another user's home.
    #[error("begins with ~ and a name; write the whole path, or ./~ for a file that is called so")]
    Home,
    /// Bytes that are no text.
    #[error("is not UTF-8; set it in UTF-8")]
    Encoding,
    /// Nothing there.
    #[error("is empty; give a value, or leave it out")]
    Empty,
}

/// A value without the quotes around it and the blanks at its ends, and with its variables put in.
///
/// # Errors
/// If it could mean several things: see [`Unclear`].
pub fn value(typed: &str, variable: impl Fn(&str) -> Option<String>) -> Result<String, Unclear> {
    if typed.contains(char::REPLACEMENT_CHARACTER) {
        return Err(Unclear::Encoding);
    }
    let (bare, single) = unquoted(typed)?;
    // As in a shell: between single quotes everything stands for itself.
    if single { Ok(bare.to_owned()) } else { with_variables(bare, variable) }
}

/// The same for the name of a file or a directory, where `~` is the home directory.
///
/// # Errors
/// As [`value`].
pub fn path(typed: &str, variable: impl Fn(&str) -> Option<String>) -> Result<String, Unclear> {
    let path = value(typed, &variable)?;
    if path.starts_with("file:") {
        return Err(Unclear::Url);
    }
    let Some(rest) = path.strip_prefix('~') else { return Ok(path) };
    if !(rest.is_empty() || rest.starts_with('/')) {
        return Err(Unclear::Home);
    }
    let home = variable("HOME").filter(|home| !home.is_empty());
    home.map(|home| home + rest).ok_or_else(|| Unclear::Variable("HOME".to_owned()))
}

/// A file that must be there: under the very name that was typed, or else under the one that is
/// meant.
///
/// # Errors
/// As [`value`].
pub fn file(typed: &OsStr) -> Result<PathBuf, Unclear> {
    let literal = PathBuf::from(typed);
    let Some(text) = typed.to_str() else { return Ok(literal) };
    if text.is_empty() {
        return Err(Unclear::Empty);
    }
    if literal.exists() { Ok(literal) } else { path(text, variable).map(PathBuf::from) }
}

/// A variable of this process; where it isn't UTF-8, with [`char::REPLACEMENT_CHARACTER`], which
/// [`value`] refuses.
pub fn variable(name: &str) -> Option<String> {
    std::env::var_os(name).map(|value| value.to_string_lossy().into_owned())
}

/// Without blanks, line ends and quotes, and whether those were single ones.
fn unquoted(typed: &str) -> Result<(&str, bool), Unclear> {
    let bare = typed.trim();
    for (open, close) in QUOTES {
        let inner = bare.strip_prefix(*open).and_then(|rest| rest.strip_suffix(*close));
        // `"a","b"` is a list, whose quotes belong to its items.
        if let Some(inner) = inner.filter(|inner| !inner.contains([*open, *close])) {
            return Ok((inner.trim(), *open == '\''));
        }
    }
    if bare.contains(" # ") {
        return Err(Unclear::Comment);
    }
    let is_quote = |letter: char| QUOTES.iter().any(|(open, close)| letter == *open || letter == *close);
    let ends = [bare.starts_with(is_quote) || bare.starts_with("\\\""), bare.ends_with(is_quote)];
    if ends == [false, false] { Ok((bare, false)) } else { Err(Unclear::Quote) }
}

/// Whether there is a variable as Windows writes it, such as `%HOME%`.
fn has_percent_variable(text: &str) -> bool {
    let is_name = |part: &str| {
        part.len() > 1
            && part.starts_with(|letter: char| letter.is_ascii_alphabetic())
            && part.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
    };
    let parts: Vec<&str> = text.split('%').collect();
    parts.len() > 2 && parts.iter().skip(1).take(parts.len() - 2).any(|part| is_name(part))
}

fn with_variables(text: &str, variable: impl Fn(&str) -> Option<String>) -> Result<String, Unclear> {
    if text.contains('`') {
        return Err(Unclear::Shell("a `"));
    }
    if text.contains("\\ ") {
        return Err(Unclear::Shell("a \\ before a blank"));
    }
    if has_percent_variable(text) {
        return Err(Unclear::Shell("%…%"));
    }
    let mut whole = String::with_capacity(text.len());
    let mut rest = text;
    while let Some((before, after)) = rest.split_once('$') {
        whole.push_str(before);
        let braced = after.strip_prefix('{');
        let from = braced.unwrap_or(after);
        let end = from.find(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_').unwrap_or(from.len());
        let (name, behind) = from.split_at(end);
        rest = match braced {
            Some(_) => behind.strip_prefix('}').ok_or(Unclear::Shell("${…} with more than a name in it"))?,
            None if after.starts_with('(') => return Err(Unclear::Shell("$(…)")),
            None => behind,
        };
        // A digit begins no name: a price, or a folder's own name.
        if braced.is_none() && !name.starts_with(|letter: char| letter.is_ascii_alphabetic() || letter == '_') {
            whole.push('$');
            rest = after;
            continue;
        }
        let value = variable(name).filter(|value| !value.is_empty());
        whole.push_str(&value.ok_or_else(|| Unclear::Variable(name.to_owned()))?);
    }
    whole.push_str(rest);
    Ok(whole)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn known(name: &str) -> Option<String> {
        let known = [("HOME", "/home/ann"), ("PORT", "7601"), ("NOTHING", "")];
        known.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned())
    }

    #[test]
    fn what_can_be_meant_in_one_way_only_is_taken() {
        for (typed, meant) in [
            ("/data", "/data"),
            ("\"/data\"", "/data"),
            ("'/data'\r", "/data"),
            (" “/data” \n", "/data"),
            ("\"/my data \"", "/my data"),
            ("~", "/home/ann"),
            ("~/rf", "/home/ann/rf"),
            ("\"~/rf\"", "/home/ann/rf"),
            ("$HOME/rf", "/home/ann/rf"),
            ("${HOME}rf", "/home/annrf"),
            ("db:$PORT", "db:7601"),
            ("'a$PORT'", "a$PORT"),
            ("cash$", "cash$"),
            ("$5/a", "$5/a"),
            ("it's/5\" disk", "it's/5\" disk"),
            ("a~", "a~"),
            ("/disk #2/50%", "/disk #2/50%"),
            ("'/a # b/%c%'", "/a # b/%c%"),
            ("\"/a # b\"", "/a # b"),
            ("", ""),
            ("\"\"", ""),
        ] {
            assert_eq!(path(typed, known).as_deref(), Ok(meant), "{typed:?}");
        }
        assert_eq!(value("~/rf", known).as_deref(), Ok("~/rf"), "only files are at home");
    }

    #[test]
    fn the_rest_says_what_to_write() {
        let missing = |name: &str| Unclear::Variable(name.to_owned());
        for (typed, why) in [
            ("\"/data", Unclear::Quote),
            ("/data'", Unclear::Quote),
            ("\\\"/data\\\"", Unclear::Quote),
            ("\"", Unclear::Quote),
            ("$NOWHERE/rf", missing("NOWHERE")),
            ("${NOTHING}/rf", missing("NOTHING")),
            ("${HOME:-/data}", Unclear::Shell("${…} with more than a name in it")),
            ("$(pwd)/rf", Unclear::Shell("$(…)")),
            ("`pwd`/rf", Unclear::Shell("a `")),
            ("~ann/rf", Unclear::Home),
            ("/data # on the large disk", Unclear::Comment),
            ("\"/data\" # on the large disk", Unclear::Comment),
            ("file:///data", Unclear::Url),
            ("/my\\ data", Unclear::Shell("a \\ before a blank")),
            ("%HOME%/rf", Unclear::Shell("%…%")),
            ("d\u{fffd}t", Unclear::Encoding),
        ] {
            assert_eq!(path(typed, known), Err(why), "{typed:?}");
        }
    }

    #[test]
    fn a_file_that_is_there_is_meant_whatever_it_is_called() {
        let directory = tempfile::tempdir().unwrap();
        let odd = directory.path().join("$odd`name");
        std::fs::write(&odd, "").unwrap();
        assert_eq!(file(odd.as_os_str()), Ok(odd));
        let plain = directory.path().join("ca.pem");
        let quoted = format!("\"{}\"\r", plain.display());
        assert_eq!(file(OsStr::new(&quoted)), Ok(plain));
        assert_eq!(file(OsStr::new("")), Err(Unclear::Empty));
    }
}
