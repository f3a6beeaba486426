//! An event as a line of JSON.

use std::{
    fmt::Write as _,
    time::{Duration, UNIX_EPOCH},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::Value;

use super::Event;

/// Appends the event to `lines` as one line of JSON. `member` is the recording member's id.
pub(super) fn add(lines: &mut String, member: u64, event: &Event) {
    let lock = event.lock.as_deref();
    let name = lock.and_then(|name| std::str::from_utf8(name).ok());
    let time = humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_millis(event.wall_ms));
    // Never rename a field, because operators' tools parse these lines.
    let fields: [(_, Value); 17] = [
        ("time", time.to_string().into()),
        ("member", member.into()),
        ("event", event.event.into()),
        ("principal", event.principal.as_deref().into()),
        ("address", event.address.map(|address| address.to_string()).into()),
        ("by", event.by.as_deref().into()),
        ("machine", event.machine.then_some(true).into()),
        ("trace", event.trace.map(|trace| trace.id()).into()),
        ("lock", name.into()),
        ("lock_base64", lock.filter(|_| name.is_none()).map(|name| STANDARD.encode(name)).into()),
        ("session", event.session.map(|session| session.to_string()).into()),
        ("token", event.token.into()),
        ("revision", event.revision.into()),
        ("name", event.name.as_deref().into()),
        ("what", event.what.as_deref().into()),
        ("why", event.why.into()),
        ("unsure", event.unsure.then_some(true).into()),
    ];
    let present = fields.iter().filter(|(_, value)| !value.is_null());
    let members: Vec<_> = present.map(|(name, value)| format!("\"{name}\":{value}")).collect();
    for letter in format!("{{{}}}", members.join(",")).chars() {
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
