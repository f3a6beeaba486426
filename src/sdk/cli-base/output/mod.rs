//! Prints results: aligned tables for people, or one JSON object per line for programs.
//!
//! All output passes [`Output`], which escapes what a terminal would obey. Only [`Output::bytes`]
//! writes unchanged bytes, and only to a file or a pipe.

pub mod exit;
pub mod failure;
pub mod log;
pub mod next_step;
pub mod shapes;
pub mod stderr;

use std::io::{IsTerminal, Write};
use std::os::fd::AsFd;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use ringfence_console::escape as terminal;
use serde_json::{Map, Value};
use tabwriter::TabWriter;

use self::failure::Failure;

/// Prints results, as text or as JSON.
#[derive(Debug, Clone, Copy)]
pub struct Output {
    json: bool,
}

impl Output {
    /// Creates the output. With `json`, every result is one JSON object on a line.
    pub fn new(json: bool) -> Self {
        Self { json }
    }

    /// Whether results are JSON.
    pub fn is_json(self) -> bool {
        self.json
    }

    /// Prints one object on one line.
    pub fn object(self, object: Object) -> Result<(), Failure> {
        self.line(&object.to_line())
    }

    /// Prints a text, and ends its last line.
    pub fn line(self, line: &str) -> Result<(), Failure> {
        write(self.escaped(line).as_bytes())
    }

    fn escaped(self, text: &str) -> String {
        let escaped = if self.json { terminal::json(text) } else { terminal::lines(text) };
        escaped + "\n"
    }

    /// Prints bytes as they are, unless standard output is a terminal.
    pub fn bytes(self, bytes: &[u8]) -> Result<(), Failure> {
        if !std::io::stdout().is_terminal() {
            return write(bytes);
        }
        let chunks = bytes.utf8_chunks().map(|chunk| terminal::lines(chunk.valid()) + &escape(chunk.invalid()));
        write(chunks.collect::<String>().as_bytes())
    }

    /// Replaces all that the terminal shows by this text, and cuts what doesn't fit.
    pub fn screen(self, text: &str) -> Result<(), Failure> {
        /// Clears the screen, and makes the terminal cut long lines.
        const BEGIN: &str = "\x1b[H\x1b[J\x1b[?7l";
        /// Moves to the next line and clears it. Unlike a newline, it never scrolls the first rows
        /// away. A cut line shows its last character at the edge, so that is a space.
        const NEXT_LINE: &str = " \x1b[E\x1b[K";
        /// Wraps lines again, and moves up to make room for the final newline.
        const END: &str = "\x1b[?7h\x1b[A\n";
        write(format!("{BEGIN}{}{END}", self.escaped(text).replace('\n', NEXT_LINE)).as_bytes())
    }

    /// Prints the object with `--json`, and otherwise the line.
    pub fn either(self, object: impl FnOnce() -> Object, line: impl FnOnce() -> String) -> Result<(), Failure> {
        if self.json { self.object(object()) } else { self.line(&line()) }
    }

    /// Like [`Output::either`], but never waits for the reader. A service must start even if its
    /// log collector hangs.
    pub fn announce(self, object: impl FnOnce() -> Object, line: impl FnOnce() -> String) {
        ringfence_console::STDOUT.push(self.escaped(&if self.json { object().to_line() } else { line() }));
    }

    /// Prints rows as objects with `--json`, and otherwise as an aligned table. If the table has no
    /// rows, prints the message `empty` on standard error instead, so that standard output stays
    /// empty.
    pub fn rows<T>(
        self,
        rows: &[T],
        object: impl Fn(&T) -> Object,
        table: &Table<'_, T>,
        empty: &str,
    ) -> Result<(), Failure> {
        if self.json {
            return rows.iter().try_for_each(|row| self.object(object(row)));
        }
        if rows.is_empty() {
            note(empty);
            return Ok(());
        }
        write(aligned(table.header, rows.iter().map(table.row)).as_bytes())
    }

    /// Prints a failure on standard error: as an object with `--json`, and otherwise as a message
    /// followed by the suggested next step.
    pub fn failure(self, failure: &Failure) {
        let text = if self.json {
            Object::new()
                .field("error", failure.reason.as_str())
                .field("message", failure.message.as_str())
                .field("next", failure.next.as_str())
                .field("exit_code", failure.code)
                .to_line()
        } else {
            format!("ringfence: {}\n  next: {}", terminal::line(&failure.message), failure.next)
        };
        stderr::write(self.escaped(&text));
    }

    /// Prints a progress message on standard error, unless `--json` is set or standard error isn't
    /// a terminal.
    pub fn progress(self, message: &str) {
        if !self.json && std::io::stderr().is_terminal() {
            note(message);
        }
    }

    /// Prints a warning on standard error, even if standard error isn't a terminal. Prints nothing
    /// with `--json`.
    pub fn warn(self, message: &str) {
        if !self.json {
            note(&format!("ringfence: {}", terminal::line(message)));
        }
    }

    /// Like [`Output::warn`], for a warning that programs need too. With `--json`, prints `details`
    /// on standard error, with the message as the field `warning`.
    pub fn warn_with(self, message: &str, details: Object) {
        match self.json {
            true => stderr::write(self.escaped(&details.field("warning", message).to_line())),
            false => self.warn(message),
        }
    }

    /// Like [`Output::progress`], but overwrites the same line each time. An empty message clears
    /// the line.
    pub fn progress_line(self, message: &str) {
        if !self.json && std::io::stderr().is_terminal() {
            // Return to the start of the line, and clear it.
            stderr::write(format!("\r\x1b[K{}", terminal::line(message)));
        }
    }
}

/// Runs `printing` until it ends or standard output has no reader, so that `ringfence watch | head`
/// exits as soon as `head` exits, rather than at the next event. A file never loses its reader.
pub async fn while_read(printing: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    let (sender, receiver) = tokio::sync::oneshot::channel::<()>();
    // Use a dedicated thread: a blocking poll can't be cancelled, so on one of the runtime's
    // threads it would block the runtime's shutdown.
    std::thread::spawn(move || {
        let stdout = std::io::stdout();
        // `poll` reports errors and hang-ups even without flags.
        let mut watched = [PollFd::new(stdout.as_fd(), PollFlags::empty())];
        while poll(&mut watched, PollTimeout::NONE) == Err(Errno::EINTR) {}
        drop(sender);
    });
    tokio::select! {
        biased;
        done = printing => done,
        _ = receiver => Ok(()),
    }
}

/// The layout of a table: its header, and how to format a row.
pub struct Table<'a, T> {
    /// Column titles.
    pub header: &'a [&'a str],
    /// Returns the cells of one row, one for each column.
    pub row: fn(&T) -> Vec<String>,
}

fn note(message: &str) {
    stderr::write(terminal::lines(message) + "\n");
}

fn write(bytes: &[u8]) -> Result<(), Failure> {
    let mut out = std::io::stdout().lock();
    out.write_all(bytes).and_then(|()| out.flush()).map_err(|error| Failure::output(&error))
}

/// Formats rows as aligned columns, two spaces apart. The header comes first, unless `header` is
/// empty. Each cell stays in its line and column.
pub fn aligned(header: &[&str], rows: impl Iterator<Item = Vec<String>>) -> String {
    let header = (!header.is_empty()).then(|| header.join("\t"));
    let rows = rows.map(|row| Vec::from_iter(row.iter().map(|cell| terminal::line(cell))).join("\t"));
    let text = header.into_iter().chain(rows).fold(String::new(), |text, line| text + &line + "\n");
    let mut writer = TabWriter::new(Vec::new()).padding(2).minwidth(0);
    let written = writer.write_all(text.as_bytes()).and_then(|()| writer.flush());
    let aligned = match (written, writer.into_inner()) {
        (Ok(()), Ok(bytes)) => String::from_utf8(bytes).unwrap_or(text),
        _ => text,
    };
    aligned.lines().fold(String::with_capacity(aligned.len()), |mut all, line| {
        all.push_str(line.trim_end());
        all.push('\n');
        all
    })
}

/// One JSON object; its fields keep the order in which they were set.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Object(Map<String, Value>);

impl Object {
    /// An empty object.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets a field.
    pub fn field(mut self, name: &str, value: impl Into<Value>) -> Self {
        self.0.insert(name.to_owned(), value.into());
        self
    }

    /// Sets the field `name` to a string if the bytes are UTF-8. Otherwise stores them as base64,
    /// in a field with the suffix `_base64`.
    pub fn bytes(self, name: &str, bytes: &[u8]) -> Self {
        match std::str::from_utf8(bytes) {
            Ok(text) => self.field(name, text),
            Err(_) => self.field(&format!("{name}_base64"), STANDARD.encode(bytes)),
        }
    }

    /// Sets a list of objects.
    pub fn list(self, name: &str, items: impl Iterator<Item = Object>) -> Self {
        self.field(name, items.map(Value::from).collect::<Vec<_>>())
    }

    /// Serializes the object on one line.
    pub fn to_line(&self) -> String {
        // Maps with string keys always serialize.
        serde_json::to_string(&self.0).unwrap_or_default()
    }
}

impl From<Object> for Value {
    fn from(object: Object) -> Self {
        Self::Object(object.0)
    }
}

/// Formats a session id as it appears in claim keys: sixteen lower-case hex digits.
pub fn session_hex(id: u64) -> String {
    format!("{id:016x}")
}

/// Formats a session id for JSON. The id 0 becomes null. Any other id becomes a string, because
/// many JSON parsers round numbers above 2^53.
pub fn session_or_null(id: u64) -> Value {
    if id == 0 { Value::Null } else { Value::String(session_hex(id)) }
}

/// Formats a session id for a table, or `-` for 0.
pub fn session_or_dash(id: u64) -> String {
    if id == 0 { "-".to_owned() } else { session_hex(id) }
}

/// Converts a duration to whole milliseconds, saturating at `u64::MAX`.
pub fn ms(duration: std::time::Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Formats milliseconds since 1970 as `2026-01-31T12:00:00Z`, or `-` for 0.
pub fn wall_time(ms: u64) -> String {
    if ms == 0 {
        return "-".to_owned();
    }
    let time = std::time::UNIX_EPOCH.checked_add(std::time::Duration::from_millis(ms));
    match time {
        // The formatter can't handle years after 9999.
        Some(time) if ms < 253_402_300_800_000 => humantime::format_rfc3339_seconds(time).to_string(),
        _ => format!("{ms}ms"),
    }
}

/// Formats milliseconds as a duration such as `1m 30s`.
pub fn duration(ms: u64) -> String {
    humantime::format_duration(std::time::Duration::from_millis(ms)).to_string()
}

/// Formats a number of bytes, such as `512B` or `1.5MiB`.
pub fn size(bytes: u64) -> String {
    let mut value = bytes as f64;
    for unit in ["B", "KiB", "MiB", "GiB"] {
        if value < 1024.0 {
            return if unit == "B" { format!("{bytes}B") } else { format!("{value:.1}{unit}") };
        }
        value /= 1024.0;
    }
    format!("{value:.1}TiB")
}

/// Writes a name or a value so that it can be read back. Control characters, backslashes and
/// invalid UTF-8 become the escape sequences that `kv txn` accepts inside quotes.
pub fn escape(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '"' | '\'' => text.push(character),
                other => text.extend(other.escape_debug()),
            }
        }
        for byte in chunk.invalid() {
            text.push_str(&format!("\\x{byte:02x}"));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn printable_text_stays_and_the_rest_is_escaped() {
        assert_eq!(escape("größe=\"1\" it's".as_bytes()), "größe=\"1\" it's");
        assert_eq!(escape(b"a\tb\nc\\d\x1b[0m"), "a\\tb\\nc\\\\d\\u{1b}[0m");
        assert_eq!(escape(&[b'k', 0xff, 0x00, b'z']), "k\\xff\\0z");
        assert_eq!(escape("\u{202e}evil".as_bytes()), "\\u{202e}evil", "direction marks can't reorder a line");
    }

    #[test]
    fn bytes_are_text_if_valid_utf8_and_otherwise_base64() {
        let object = Object::new().bytes("key", b"a\"b").bytes("value", &[0xff]).field("revision", 7);
        assert_eq!(object.to_line(), r#"{"key":"a\"b","value_base64":"/w==","revision":7}"#);
    }

    #[test]
    fn columns_are_aligned_without_trailing_spaces() {
        let rows = [vec!["a".to_owned(), "1".to_owned()], vec!["longer".to_owned(), String::new()]];
        assert_eq!(aligned(&["KEY", "REV"], rows.into_iter()), "KEY     REV\na       1\nlonger\n");
    }

    #[test]
    fn wide_letters_are_counted_by_columns() {
        let rows = [vec!["größe".to_owned(), "1".to_owned()]];
        assert_eq!(aligned(&["KEY", "REV"], rows.into_iter()), "KEY    REV\ngröße  1\n");
    }

    #[test]
    fn sizes_are_formatted_with_units() {
        assert_eq!(size(0), "0B");
        assert_eq!(size(1023), "1023B");
        assert_eq!(size(1536 * 1024), "1.5MiB");
        assert_eq!(size(5 << 40), "5.0TiB");
    }

    #[test]
    fn ids_and_times_are_formatted_for_people() {
        assert_eq!(session_hex(0x1f), "000000000000001f");
        assert_eq!(session_or_null(0), Value::Null);
        assert_eq!(session_or_dash(0), "-");
        assert_eq!(wall_time(0), "-");
        assert_eq!(wall_time(1_769_860_800_000), "2026-01-31T12:00:00Z");
        assert_eq!(wall_time(u64::MAX), format!("{}ms", u64::MAX));
        assert_eq!(duration(90_000), "1m 30s");
    }
}
