//! The variable that switches the numbers of plain writes off.

use std::ffi::OsStr;

use ringfence_input::typed;

use super::settings::SettingsError;

const NAME: &str = "RINGFENCE_NUMBERED_WRITES";

/// Reads `RINGFENCE_NUMBERED_WRITES`, for [`ClientBuilder::numbered_writes`]. Without the variable,
/// the answer is true.
///
/// [`ClientBuilder::numbered_writes`]: crate::ClientBuilder::numbered_writes
///
/// # Errors
/// [`SettingsError::Variable`].
pub fn numbered_writes() -> Result<bool, SettingsError> {
    std::env::var_os(NAME).map_or(Ok(true), |value| parse(&value))
}

fn parse(value: &OsStr) -> Result<bool, SettingsError> {
    let text = value.to_string_lossy();
    let word = typed::value(&text, typed::variable).unwrap_or_else(|_| text.trim().to_owned());
    match word.to_ascii_lowercase().as_str() {
        "" | "true" | "yes" | "on" | "1" => Ok(true),
        "false" | "no" | "off" | "0" => Ok(false),
        _ => Err(SettingsError::Variable(format!("{NAME} is {word:?}, but must be true or false"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_switch_is_read_as_people_type_it() {
        for (typed, expected) in [("false", false), (" OFF\r", false), ("\"0\"", false), ("Yes", true), ("", true)] {
            assert_eq!(parse(typed.as_ref()).ok(), Some(expected), "{typed:?}");
        }
        assert!(parse("nope".as_ref()).unwrap_err().to_string().contains(NAME));
    }
}
