//! Borrowed views of the history, for searches that visit the versions of many keys. They read a
//! spilled version back only when asked to.

use std::sync::Arc;

use crate::author::Author;
use crate::command::{Revision, Span};
use crate::keyspace::span::Interval;
use crate::keyspace::version::KeyVersion;
use crate::keyspace::{Keyspace, PackedVersion, PastVersion};
use crate::outcome::Event;
use crate::refusal::Refusal;
use crate::state::State;

/// A live version, a past one or a tombstone.
#[derive(Clone, Debug)]
pub struct VersionRef<'a> {
    keyspace: &'a Keyspace,
    version: PastVersion,
}

impl<'a> VersionRef<'a> {
    /// The revision that wrote the version.
    pub fn revision(&self) -> Revision {
        self.version.mod_revision()
    }

    /// Whether the version is a tombstone.
    pub fn is_deleted(&self) -> bool {
        self.version.is_deleted()
    }

    /// Whether the version is a claim. A claim's tombstone isn't.
    pub fn is_claim(&self) -> bool {
        self.version.is_claim()
    }

    /// The version's author, if it is known.
    pub fn author(&self) -> Option<&'a Author> {
        self.keyspace.authors.get(self.version.author()?)
    }

    /// Returns the whole version.
    ///
    /// # Errors
    /// [`Refusal::RevisionCompacted`] if it was spilled, and can't be read back.
    pub fn read(&self) -> Result<KeyVersion, Refusal> {
        Ok(self.keyspace.read(&self.version, self.revision())?.unpack())
    }
}

impl State {
    /// Iterates over the keys of a span that exist or have a history, in order.
    pub fn known_keys_in(&self, keys: &Span) -> impl Iterator<Item = &[u8]> + use<'_> {
        self.keyspace.known_keys(&Interval::from(keys))
    }

    /// Iterates over a key's versions, newest first.
    pub fn versions_of(&self, key: &[u8]) -> impl Iterator<Item = VersionRef<'_>> + use<'_> {
        self.keyspace.versions(key).map(|version| VersionRef { keyspace: &self.keyspace, version })
    }

    /// Returns the newest revision at a time of the leader's wall clock. For a time before the
    /// history's first change, returns the compacted revision.
    ///
    /// # Errors
    /// As for [`VersionRef::read`].
    pub fn revision_at(&self, wall_ms: u64) -> Result<Revision, Refusal> {
        let (mut low, mut high) = (self.keyspace.compacted, self.keyspace.revision);
        while low < high {
            let middle = low + (high - low).div_ceil(2);
            match self.keyspace.dated_revision(middle).map_err(|unreadable| unreadable.refusal(middle))? {
                Some((revision, written_ms)) if written_ms <= wall_ms => low = revision,
                _ => high = middle - 1,
            }
        }
        Ok(low)
    }

    /// Returns the authors of an event's previous version, and of the event. The event must come
    /// from this state. A compacted event has none, because its numbers may have been given anew.
    pub fn authors_of(&self, event: &Event) -> [Option<&Arc<Author>>; 2] {
        if event.version.mod_revision() <= self.keyspace.compacted {
            return [None, None];
        }
        let author = |version: &PackedVersion| self.keyspace.authors.shared(version.author()?);
        [event.before.as_ref().and_then(author), author(&event.version)]
    }
}
