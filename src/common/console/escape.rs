//! Escapes the characters that a terminal would obey instead of showing. Names, values and
//! descriptions come from other users, who could otherwise erase or forge an operator's lines.

use std::fmt;

use tracing_subscriber::{
    field::RecordFields,
    fmt::{
        FormatFields,
        format::{DefaultFields, Writer},
    },
};

/// Whether a character moves the cursor, begins a command, or reorders the text around it.
fn is_obeyed(char: char) -> bool {
    char.is_control()
        || matches!(char, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

fn replace(text: &str, kept: &[char], escape: fn(char) -> String) -> String {
    let mut safe = String::with_capacity(text.len());
    for char in text.chars() {
        if is_obeyed(char) && !kept.contains(&char) { safe += &escape(char) } else { safe.push(char) }
    }
    safe
}

/// Escapes a text that may have several lines, and tabs. Escaping twice changes nothing more.
pub fn lines(text: &str) -> String {
    replace(text, &['\n', '\t'], |char| char.escape_debug().to_string())
}

/// Escapes a text that must stay in one line or cell.
pub fn line(text: &str) -> String {
    replace(text, &[], |char| char.escape_debug().to_string())
}

/// Escapes a JSON text, which keeps its meaning. JSON itself forbids only the first 32 characters.
pub fn json(text: &str) -> String {
    replace(text, &['\n', '\t', '\r'], |char| format!("\\u{:04x}", u32::from(char)))
}

/// Formats the message and the fields of a log's line, and escapes them.
pub struct Fields;

impl<'writer> FormatFields<'writer> for Fields {
    fn format_fields<R: RecordFields>(&self, mut writer: Writer<'writer>, fields: R) -> fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        writer.write_str(&line(&text))
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_what_a_terminal_obeys_is_escaped() {
        let text = "größe\\n\"\u{200d}\"\t\n\r\x1b[2K\u{9b}\u{202e}";
        assert_eq!(super::lines(text), "größe\\n\"\u{200d}\"\t\n\\r\\u{1b}[2K\\u{9b}\\u{202e}");
        assert_eq!(super::line("a\tb\n"), "a\\tb\\n");
        assert_eq!(super::json("\"\x7f\u{9b}\""), r#""\u007f\u009b""#);
    }
}
