//! The keys under `NAME~stream/`, and the records of consumers.

use ringfence_client::{Compare, KeyValue, Op, Revision, Txn};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::event::{EVENTS_MAX, Expected};
use crate::error::{Error, Result};

/// Versions are zero-padded so that their keys sort by number. Twelve digits last 30 years at 1000
/// events a second.
const VERSION_DIGITS: usize = 12;
/// The upper bound of every range of versions.
pub(super) const VERSION_END: u64 = 10_u64.pow(VERSION_DIGITS as u32) - 1;
/// Checkpoints are padded to this size. A checkpoint therefore never grows, so a consumer can
/// advance even while the cluster's state is full.
const CHECKPOINT_BYTES: usize = 96;

/// Builds and parses the keys of one store.
#[derive(Debug)]
pub(super) struct Keys {
    pub(super) name: String,
}

impl Keys {
    pub(super) fn events(&self) -> String {
        format!("{}~stream/of/", self.name)
    }

    pub(super) fn event(&self, stream: &str, version: u64) -> String {
        format!("{}{stream}/{:0VERSION_DIGITS$}", self.events(), version.min(VERSION_END))
    }

    pub(super) fn checkpoint(&self, consumer: &str) -> String {
        format!("{}~stream/at/{consumer}", self.name)
    }

    /// Holds the name of the consumer's only stream, or nothing if it handles all streams.
    pub(super) fn scope(&self, consumer: &str) -> String {
        format!("{}~stream/for/{consumer}", self.name)
    }

    /// Is written whenever a position moves back, so that retention under way notices.
    pub(super) fn rewound(&self) -> String {
        format!("{}~stream/rewound", self.name)
    }

    /// Holds a stream's [`Cut`].
    pub(super) fn cut(&self, stream: &str) -> String {
        format!("{}~stream/cut/{stream}", self.name)
    }

    pub(super) fn lock(&self, consumer: &str) -> String {
        format!("{}~stream/react/{consumer}", self.name)
    }

    pub(super) fn all_parked(&self, consumer: &str) -> String {
        format!("{}~stream/parked/{consumer}/", self.name)
    }

    pub(super) fn parked(&self, consumer: &str, at: Position) -> String {
        format!("{}{:020}-{:04}", self.all_parked(consumer), at.revision, at.index)
    }

    pub(super) fn all_again(&self, consumer: &str) -> String {
        format!("{}~stream/again/{consumer}/", self.name)
    }

    pub(super) fn again(&self, consumer: &str, at: Position) -> String {
        format!("{}{:020}-{:04}", self.all_again(consumer), at.revision, at.index)
    }

    /// Splits an event's key into stream and version.
    pub(super) fn parse<'a>(&self, key: &'a [u8]) -> Result<(&'a str, u64)> {
        let parse = || {
            let (stream, digits) = str::from_utf8(key).ok()?.strip_prefix(&self.events())?.split_once('/')?;
            let is_padded = digits.len() == VERSION_DIGITS && digits.bytes().all(|digit| digit.is_ascii_digit());
            Some((stream, digits.parse().ok().filter(|version| is_padded && *version > 0)?))
        };
        parse().ok_or_else(|| Error::unreadable(key, "an event's key ends with of/STREAM/ and a version of 12 digits"))
    }

    /// Extends a transaction so that it appends `values` if the stream is at version `last`.
    pub(super) fn append(&self, txn: Txn, stream: &str, last: u64, values: &[String]) -> Txn {
        let key = |offset| self.event(stream, last.saturating_add(offset));
        // Require that no later version exists at all. Checking only the next version isn't enough,
        // because retention may have deleted that version.
        let mut txn = txn.when(Compare::absent(key(1)).each_below(format!("{}{stream}/:", self.events())));
        if last > 0 {
            txn = txn.when(Compare::exists(key(0)));
        }
        (1..).zip(values).fold(txn, |txn, (offset, value)| txn.then(Op::put(key(offset), value)))
    }
}

/// A position in the sequence of all events. A consumer has handled every event before its
/// position.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Position {
    /// A revision of the cluster.
    pub revision: Revision,
    /// The event's index among the events of that revision, in key order, from 0.
    pub index: usize,
}

/// A consumer's stored position, under `at/CONSUMER`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub(super) struct Checkpoint {
    #[serde(flatten)]
    pub(super) position: Position,
    /// How many attempts have begun for the event at the position.
    #[serde(default)]
    pub(super) attempts: u32,
}

impl Checkpoint {
    pub(super) fn at(position: Position) -> Self {
        Self { position, attempts: 0 }
    }

    pub(super) fn encode(self) -> String {
        let Self { position: Position { revision, index }, attempts } = self;
        let json = format!(r#"{{"revision":{revision},"index":{index},"attempts":{attempts}}}"#);
        format!("{json:CHECKPOINT_BYTES$}")
    }
}

/// The end of a stream's deleted events, under `cut/STREAM`. The record is smaller than any event,
/// so a trim also works while the cluster's state is full.
#[derive(Clone, Copy, Debug)]
pub(super) struct Cut {
    /// The revision of the last deleted event.
    pub(super) revision: Revision,
    /// How many of the stream's events in that revision are deleted.
    pub(super) events: u16,
}

impl Cut {
    pub(super) fn encode(self) -> String {
        format!("[{},{}]", self.revision, self.events)
    }

    pub(super) fn decode(kv: &KeyValue) -> Result<Self> {
        decode(kv).map(|(revision, events)| Self { revision, events })
    }
}

/// An event that a consumer gave up on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Parked {
    /// The event's position in the sequence of all events.
    pub position: Position,
    /// The event's key, which ends with its stream and version.
    pub key: String,
    /// A copy of the event's record, because retention may delete the original.
    pub record: String,
    /// The last failure.
    pub why: String,
}

pub(super) fn decode<T: DeserializeOwned>(kv: &KeyValue) -> Result<T> {
    let json = str::from_utf8(&kv.value).map_err(|why| Error::unreadable(&kv.key, why))?;
    serde_json::from_str(ringfence_input::values::trim(json)).map_err(|why| Error::unreadable(&kv.key, why))
}

/// Refuses an expected version that is so high that the appended versions might not fit into a
/// key's digits.
pub(super) fn check_version(expected: Expected) -> Result<()> {
    let limit = VERSION_END - EVENTS_MAX as u64;
    match expected.version().filter(|version| *version >= limit) {
        Some(version) => Err(Error::invalid(format!("the version is {version}, and must be below {limit}"))),
        None => Ok(()),
    }
}
