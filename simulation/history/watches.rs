//! The messages that watchers and observers of elections received.

use ringfence_core::KeyVersion;

use super::{ClientId, Seen, Time};

/// One change of one key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version {
    /// Its revision.
    pub revision: u64,
    /// The key.
    pub key: String,
    /// `None`: the key was deleted.
    pub value: Option<String>,
}

impl From<&KeyVersion> for Version {
    fn from(version: &KeyVersion) -> Self {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let value = (!version.deleted).then(|| text(&version.value));
        Self { revision: version.mod_revision, key: text(&version.key), value }
    }
}

/// A message that a watcher received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Told {
    /// The state of the watch's range at a revision, in place of all before.
    Snapshot {
        /// The revision.
        revision: u64,
        /// Everything that was there.
        found: Vec<Seen>,
    },
    /// Changes, whole revisions.
    Events(Vec<Version>),
    /// Everything up to this revision was told.
    Progress {
        /// The revision.
        revision: u64,
    },
    /// The watch ended because its revision was compacted. Holds the oldest remaining revision.
    Compacted {
        /// The revision.
        oldest: u64,
    },
    /// Ended for another reason.
    Failed(String),
}

/// Which changes a watch is told of.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Wants {
    /// All.
    #[default]
    All,
    /// Keys that are written.
    Puts,
    /// Keys that are deleted.
    Deletions,
}

impl Wants {
    /// It asked for a change like this.
    #[must_use]
    pub fn has(self, change: &Version) -> bool {
        match self {
            Self::All => true,
            Self::Puts => change.value.is_some(),
            Self::Deletions => change.value.is_none(),
        }
    }
}

/// A watch, from its creation to its end; reconnections are the client's business and don't show.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Watch {
    /// The watching client.
    pub client: ClientId,
    /// When it was asked for.
    pub start: Time,
    /// The prefix of its keys.
    pub prefix: String,
    /// The first revision asked for; 0: from the next change on.
    pub from: u64,
    /// Asked for a snapshot first.
    pub snapshot: bool,
    /// Which changes it asked for.
    pub wants: Wants,
    /// The messages received, in order, each with its time.
    pub told: Vec<(Time, Told)>,
    /// The watch stayed open and undisturbed until all activity had stopped at the world's end, so
    /// it must have seen every change.
    pub to_the_end: bool,
}

/// An election's leader, as reported to an observer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Observed {
    /// The client that runs the observer.
    pub client: ClientId,
    /// Its number.
    pub observer: u64,
    /// When it was told.
    pub at: Time,
    /// The election.
    pub election: String,
    /// The leader's token, if somebody led.
    pub leader: Option<u64>,
    /// The leader's value; empty without a leader.
    pub value: String,
    /// The revision at which that was so.
    pub revision: u64,
}
