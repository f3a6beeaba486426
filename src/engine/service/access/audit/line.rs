//! An event as a line of JSON.

use std::{
    fmt::Write as _,
    time::{Duration, UNIX_EPOCH},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde::Serialize;

use super::Event;

/// The JSON fields, in output order. Never rename a field, because operators' tools parse these
/// lines.
#[derive(Default, Serialize)]
struct Line<'a> {
    time: String,
    /// The id of the member that records the event.
    member: u64,
    event: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    principal: Option<&'a str>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    machine: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    trace: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    lock: Option<&'a str>,
    /// Replaces `lock` if the name isn't valid UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    lock_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    session: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    token: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    revision: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    what: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    why: Option<&'a str>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    unsure: bool,
}

/// Appends the event to `lines` as one line of JSON. `member` is the recording member's id.
pub(super) fn add(lines: &mut String, member: u64, event: &Event) {
    let lock = event.lock.as_deref();
    let name = lock.and_then(|name| std::str::from_utf8(name).ok());
    let line = Line {
        time: humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_millis(event.wall_ms)).to_string(),
        member,
        event: event.event,
        principal: event.principal.as_deref(),
        machine: event.machine,
        trace: event.trace.map(|trace| trace.id()),
        lock: name,
        lock_base64: lock.filter(|_| name.is_none()).map(|name| STANDARD.encode(name)),
        session: event.session.map(|session| session.to_string()),
        token: event.token,
        revision: event.revision,
        name: event.name.as_deref(),
        what: event.what.as_deref(),
        why: event.why,
        unsure: event.unsure,
    };
    // Serializing strings and numbers can't fail.
    for letter in serde_json::to_string(&line).unwrap_or_default().chars() {
        if steers_terminals(letter) {
            let _ = write!(lines, "\\u{:04x}", u32::from(letter));
        } else {
            lines.push(letter);
        }
    }
    lines.push('\n');
}

/// Whether the character can control a terminal or change the text direction. Covers only
/// characters that JSON leaves unescaped.
fn steers_terminals(letter: char) -> bool {
    matches!(letter, '\u{7f}'..='\u{9f}' | '\u{200e}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}
