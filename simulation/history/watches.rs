//! The messages that were received by watchers and by election observers.

use ringfence_core::KeyVersion;

use super::{ClientId, Seen, Time, text};

/// One change of one key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version {
    pub revision: u64,
    pub key: String,
    /// The new value, or `None` if the key was deleted.
    pub value: Option<String>,
}

impl From<&KeyVersion> for Version {
    fn from(version: &KeyVersion) -> Self {
        let value = (!version.deleted).then(|| text(&version.value));
        Self { revision: version.mod_revision, key: text(&version.key), value }
    }
}

/// A message that a watcher received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Told {
    /// The state of the watch's range at a revision. The watcher discards what it knew from earlier
    /// messages.
    Snapshot { revision: u64, found: Vec<Seen> },
    /// The changes of one or more whole revisions.
    Events(Vec<Version>),
    /// The watcher has received everything up to this revision.
    Progress { revision: u64 },
    /// The watch ended because its revision was compacted. `oldest` is the oldest revision that is
    /// still available.
    Compacted { oldest: u64 },
    /// The watch ended for another reason.
    Failed(String),
}

/// The kinds of changes that a watch asks for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Wants {
    #[default]
    All,
    Puts,
    Deletions,
}

impl Wants {
    /// Returns true if the watch asks for this change.
    #[must_use]
    pub fn has(self, change: &Version) -> bool {
        match self {
            Self::All => true,
            Self::Puts => change.value.is_some(),
            Self::Deletions => change.value.is_none(),
        }
    }
}

/// A watch, from its creation to its end. The client's reconnections aren't recorded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Watch {
    pub client: ClientId,
    pub start: Time,
    /// The prefix of the watched keys.
    pub prefix: String,
    /// The first revision that the watch asked for. 0 means that the watch starts at the next
    /// change.
    pub from: u64,
    /// True if the watch asked for a snapshot first.
    pub snapshot: bool,
    pub wants: Wants,
    /// The messages received, in order, each with its time.
    pub told: Vec<(Time, Told)>,
    /// True if the watch stayed open and undisturbed until all activity had stopped at the end of
    /// the run. Such a watch must have seen every change.
    pub to_the_end: bool,
}

/// An election's leader, as reported to an observer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Observed {
    /// The client that runs the observer.
    pub client: ClientId,
    pub observer: u64,
    pub at: Time,
    pub election: String,
    /// The leader's token, if there was a leader.
    pub leader: Option<u64>,
    /// The leader's value; empty without a leader.
    pub value: String,
    /// The revision that the report describes.
    pub revision: u64,
}
