//! Validates names and ids, which become parts of keys, lock names and URLs.

use crate::error::{Error, Result};

/// Half of the limit for a lock's name, which leaves space for the suffixes that patterns append.
const NAME_BYTES_MAX: usize = 512;
/// Small enough that a pattern's name and two ids fit into a lock's name.
const ID_BYTES_MAX: usize = 200;

/// Checks the name of a pattern, such as `shop/order`.
///
/// # Errors
/// [`Error::Invalid`] if the name is empty or longer than 512 bytes; if a slash-separated segment
/// is empty, `.` or `..`; or if the name contains `~`, a blank or an invisible character.
pub fn check_name(name: &str) -> Result<()> {
    check_text("name", name, NAME_BYTES_MAX)?;
    if name.split('/').any(str::is_empty) {
        return Err(Error::invalid(format!("the name {name:?} begins or ends with a slash, or has two in a row")));
    }
    Ok(())
}

/// Checks one part of a key, such as the id of a run. `what` is the word for that part in the error
/// message.
///
/// # Errors
/// The same as for [`check_name`], but the limit is 200 bytes, and slashes are refused.
pub fn check_id(what: &str, id: &str) -> Result<()> {
    check_text(what, id, ID_BYTES_MAX)?;
    if id.contains('/') {
        return Err(Error::invalid(format!("the {what} {id:?} contains a slash; use - or : instead")));
    }
    Ok(())
}

fn check_text(what: &str, text: &str, bytes_max: usize) -> Result<()> {
    if text.is_empty() {
        return Err(Error::invalid(format!("the {what} is empty")));
    }
    if text.len() > bytes_max {
        return Err(Error::invalid(format!("the {what} has {} bytes, and the limit is {bytes_max}", text.len())));
    }
    let fault = if text.contains('~') {
        "contains ~, which separates a name from its records"
    } else if text.contains(char::is_whitespace) {
        "contains a space or a line break"
    } else if text.contains(is_invisible) {
        "contains an invisible character"
    } else if text.split('/').any(|part| matches!(part, "." | "..")) {
        "has . or .. as a part, which HTTP clients remove from a path"
    } else {
        return Ok(());
    };
    Err(Error::invalid(format!("the {what} {text:?} {fault}")))
}

fn is_invisible(letter: char) -> bool {
    letter.is_control() || matches!(letter, '\u{feff}' | '\u{200b}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{2069}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_name_the_cause() {
        let long = "x".repeat(513);
        let names = [("", "empty"), ("a~b", "~"), ("a b", "space"), ("/a", "slash"), ("a//b", "slash")];
        for (name, cause) in names.into_iter().chain([("\u{feff}a", "invisible"), ("a/..", "HTTP"), (&long, "512")]) {
            assert!(check_name(name).unwrap_err().to_string().contains(cause), "{name:?}");
        }
        assert!(check_id("id", "a/b").unwrap_err().to_string().contains("slash"));
        assert_eq!(check_name("läden/order.v2").and(check_id("id", "2026-03-01T09:30")), Ok(()));
    }
}
