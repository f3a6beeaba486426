//! Formats events as lines of output.

use ringfence_patterns::{Position, RecordedEvent};

use crate::output::{Object, escape};

/// Returns an event's data on one line. In JSON, line breaks and tabs occur only between values.
fn data(event: &RecordedEvent) -> String {
    event.json().replace(['\n', '\r', '\t'], " ")
}

/// Adds an event to `object`. The data is copied as text, so that large numbers keep their digits.
pub fn json(object: Object, event: &RecordedEvent) -> String {
    let object = object.field("stream", event.stream()).field("version", event.version()).field("kind", event.kind());
    let fields = object.field("revision", event.revision()).field("wall_ms", event.wall_ms()).to_line();
    format!(r#"{},"data":{}}}"#, fields.trim_end_matches('}'), data(event))
}

pub fn columns(event: &RecordedEvent) -> String {
    format!("{}\t{}\t{}", event.version(), escape(event.kind().as_bytes()), data(event))
}

pub fn position_text(position: Position) -> String {
    format!("{}-{}", position.revision, position.index)
}
