//! Removes quotes and expands variables in values from the environment, flags and settings. This is
//! needed when no shell has done so.
//!
//! A Docker env file keeps the quotes around a value, and a Windows editor leaves `\r` at the
//! value's end. No shell expands `--data-dir=~/rf` or `data_dir = "$HOME/rf"`.

use std::{ffi::OsStr, path::PathBuf};

/// The pairs of quotes that may enclose a value.
const QUOTES: &[(char, char)] = &[('"', '"'), ('\'', '\''), ('“', '”'), ('„', '“'), ('‘', '’')];

/// Why a value is ambiguous. Each message is meant to be printed after the value, and says what to
/// write instead.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unclear {
    /// An unmatched quote.
    #[error("has an unmatched quote; write it without quotes")]
    Quote,
    /// An unset variable.
    #[error("names the variable {0}, which is not set or empty; set it, or write the value itself")]
    Variable(String),
    /// Syntax that only a shell understands.
    #[error("has {0}, which only a shell understands; write the value itself")]
    Shell(&'static str),
    /// A comment after the value, as in an environment file.
    #[error("has a # after a space; comments aren't allowed there: leave it out, or quote the whole value")]
    Comment,
    /// A URL instead of a path.
    #[error("is a URL; write only the path")]
    Url,
    /// Another user's home directory.
    #[error("begins with ~ and a name; write the whole path, or ./~ for a file with that name")]
    Home,
    /// Invalid UTF-8.
    #[error("is not UTF-8; set it in UTF-8")]
    Encoding,
    /// An empty value.
    #[error("is empty; give a value, or leave it out")]
    Empty,
}

/// Removes the quotes and blanks around a value, and expands its variables.
///
/// # Errors
/// If the value could mean several things: see [`Unclear`].
pub fn value(typed: &str, variable: impl Fn(&str) -> Option<String>) -> Result<String, Unclear> {
    if typed.contains(char::REPLACEMENT_CHARACTER) {
        return Err(Unclear::Encoding);
    }
    let (bare, single) = unquoted(typed)?;
    // As in a shell, nothing is expanded between single quotes.
    if single { Ok(bare.to_owned()) } else { with_variables(bare, variable) }
}

/// Like [`value`], for a path: also expands `~` to the home directory.
///
/// # Errors
/// The same as for [`value`].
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

/// Resolves the path of an input file. Uses `typed` literally if a file of that name exists.
/// Otherwise cleans and expands `typed` as a path.
///
/// # Errors
/// The same as for [`value`].
pub fn file(typed: &OsStr) -> Result<PathBuf, Unclear> {
    let literal = PathBuf::from(typed);
    let Some(text) = typed.to_str() else { return Ok(literal) };
    if text.is_empty() {
        return Err(Unclear::Empty);
    }
    if literal.exists() { Ok(literal) } else { path(text, variable).map(PathBuf::from) }
}

/// Reads an environment variable. Invalid UTF-8 becomes [`char::REPLACEMENT_CHARACTER`], which
/// [`value`] refuses.
pub fn variable(name: &str) -> Option<String> {
    std::env::var_os(name).map(|value| value.to_string_lossy().into_owned())
}

/// Removes blanks, line ends and quotes. Also returns whether the quotes were single ones.
fn unquoted(typed: &str) -> Result<(&str, bool), Unclear> {
    let bare = typed.trim();
    for (open, close) in QUOTES {
        let inner = bare.strip_prefix(*open).and_then(|rest| rest.strip_suffix(*close));
        // Strip the quotes only if there are none inside: `"a","b"` is a list, whose quotes belong
        // to its items.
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

/// Returns true if the text contains a variable in Windows syntax, such as `%HOME%`.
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
        return Err(Unclear::Shell("a \\ before a space"));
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
        // A variable's name can't begin with a digit, so this `$` is literal.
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
    fn unambiguous_values_are_accepted() {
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
    fn ambiguous_values_are_refused_with_advice() {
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
            ("/my\\ data", Unclear::Shell("a \\ before a space")),
            ("%HOME%/rf", Unclear::Shell("%…%")),
            ("d\u{fffd}t", Unclear::Encoding),
        ] {
            assert_eq!(path(typed, known), Err(why), "{typed:?}");
        }
    }

    #[test]
    fn an_existing_file_is_taken_by_its_literal_name() {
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
