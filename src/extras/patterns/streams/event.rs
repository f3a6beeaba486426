//! Events, and their stored form.

use std::{fmt::Display, ops::Deref};

use ringfence_client::{KeyValue, Revision};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::error::{Error, Result};

/// Maximum number of events in one append. A transaction has at most 128 operations, and some of
/// those are needed to store a consumer's position.
pub(super) const EVENTS_MAX: usize = 100;
/// Maximum size of an event's data. Every member keeps every event in memory.
pub(super) const EVENT_BYTES_MAX: usize = 64 << 10;
/// Maximum size of one append: half of the cluster's limit for a request, which leaves space for
/// the keys.
const APPEND_BYTES_MAX: usize = 1 << 20;
const KIND_BYTES_MAX: usize = 200;

/// The state that a stream must be in for an append to succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expected {
    /// The stream may be at any version; the new events are added after its last event.
    Any,
    /// The stream has no events. The same as `Version(0)`.
    New,
    /// The stream's last event has this version. The first event has version 1.
    Version(u64),
}

impl Expected {
    pub(super) fn version(self) -> Option<u64> {
        match self {
            Self::Any => None,
            Self::New => Some(0),
            Self::Version(version) => Some(version),
        }
    }
}

/// An event: its kind, and its data as JSON.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    kind: String,
    json: String,
}

#[derive(Serialize, Deserialize)]
struct Stored<'a> {
    kind: String,
    #[serde(borrow)]
    data: Option<&'a RawValue>,
}

impl Event {
    /// Creates an event from JSON text or a [`serde_json::Value`]. Empty text means `null`. Invalid
    /// JSON is refused later, when the event is appended.
    pub fn new(kind: impl Into<String>, json: impl Display) -> Self {
        let json = json.to_string();
        let json = ringfence_input::values::trim(&json);
        Self { kind: kind.into(), json: if json.is_empty() { "null" } else { json }.to_owned() }
    }

    /// The kind, such as `Reserved`.
    pub fn kind(&self) -> &str {
        &self.kind
    }

    /// The data as JSON text.
    pub fn json(&self) -> &str {
        &self.json
    }

    /// Decodes the data.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the data doesn't fit `T`.
    pub fn data<'a, T: Deserialize<'a>>(&'a self) -> Result<T> {
        serde_json::from_str(&self.json).map_err(|why| {
            Error::invalid(format!("the data of the event {:?} is not the expected JSON: {why}", self.kind))
        })
    }

    fn encode(&self) -> Result<String> {
        let (kind, bytes) = (&self.kind, self.json.len());
        if !(1..=KIND_BYTES_MAX).contains(&kind.len()) {
            let message = format!("an event's kind has {} bytes, and must have 1 to {KIND_BYTES_MAX}", kind.len());
            return Err(Error::invalid(message));
        }
        if bytes > EVENT_BYTES_MAX {
            let message = format!("the event {kind:?} has {bytes} bytes of data, and the limit is {EVENT_BYTES_MAX}");
            return Err(Error::invalid(message));
        }
        let stored = Stored { kind: kind.clone(), data: self.data()? };
        serde_json::to_string(&stored).map_err(|why| Error::invalid(why.to_string()))
    }
}

/// Encodes the events of one transaction, and checks its limits.
pub(super) fn encode_all(events: impl IntoIterator<Item = Event>) -> Result<Vec<String>> {
    let values = events.into_iter().take(EVENTS_MAX + 1).map(|event| event.encode()).collect::<Result<Vec<_>>>()?;
    if values.len() > EVENTS_MAX {
        return Err(Error::invalid(format!("one append takes at most {EVENTS_MAX} events")));
    }
    let bytes: usize = values.iter().map(String::len).sum();
    if bytes > APPEND_BYTES_MAX {
        return Err(Error::invalid(format!("the append has {bytes} bytes, and the limit is {APPEND_BYTES_MAX}")));
    }
    Ok(values)
}

/// A stored [`Event`], with its stream and version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordedEvent {
    event: Event,
    stream: String,
    version: u64,
    revision: Revision,
    wall_ms: u64,
}

impl RecordedEvent {
    pub(super) fn decode(stream: &str, version: u64, kv: &KeyValue) -> Result<Self> {
        let text = str::from_utf8(&kv.value).ok().filter(|text| !text.contains('\0'));
        let text = text.ok_or_else(|| Error::unreadable(&kv.key, "it is not UTF-8 text"))?;
        let stored: Stored<'_> =
            serde_json::from_str(ringfence_input::values::trim(text)).map_err(|why| Error::unreadable(&kv.key, why))?;
        Ok(Self {
            event: Event { kind: stored.kind, json: stored.data.map_or("null", RawValue::get).to_owned() },
            stream: stream.to_owned(),
            version,
            revision: kv.create_revision,
            wall_ms: kv.modified_wall_ms,
        })
    }

    /// The name of the event's stream.
    pub fn stream(&self) -> &str {
        &self.stream
    }

    /// The event's number in its stream, from 1.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// The cluster's revision at which the event was appended.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// The leader's wall clock at the append, in milliseconds since 1970. For display only.
    pub fn wall_ms(&self) -> u64 {
        self.wall_ms
    }
}

impl Deref for RecordedEvent {
    type Target = Event;

    fn deref(&self) -> &Event {
        &self.event
    }
}
