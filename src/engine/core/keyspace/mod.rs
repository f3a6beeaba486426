//! The keyspace: an ordered map that keeps several versions of each key.
//!
//! Each version is either live or in the history. The history also lists each revision's changes in
//! order. Invariants:
//!
//! - Revisions only grow. A change takes the current revision plus one, but the revision may also
//!   advance without a change.
//! - A revision writes at most one version of each key. If a revision deletes a key and creates it
//!   again, only the newly created version is stored.
//! - A key's past versions are ordered by revision, and are older than its live version. A
//!   tombstone is either the newest version of a deleted key, or followed by another version.
//! - At or below the compacted revision, a key has at most one version, which isn't a tombstone.
//! - The history's lists of changes contain exactly the versions above the compacted revision.

pub(crate) mod authors;
pub(crate) mod history;
pub(crate) mod packed;
mod search;
pub(crate) mod selection;
pub(crate) mod span;
pub mod spill;
mod verify;
pub(crate) mod version;

use std::io;
use std::iter;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use imbl::OrdSet;

use self::authors::{AuthorId, Authors};
use self::span::Interval;
use self::spill::{SpillBatch, SpillLimits, SpilledBatch};
use self::version::KeyVersion;
use crate::author::Author;
use crate::command::{Revision, SessionId};
use crate::outcome::{Change, Event};
use crate::refusal::Refusal;
pub(crate) use history::PastVersion;
use history::{History, RevisionVersions, Unreadable};
pub(crate) use packed::PackedVersion;

/// All keys, with their live versions and their history.
#[derive(Clone, Debug, Default)]
pub(crate) struct Keyspace {
    /// The newest revision.
    pub revision: Revision,
    /// The compacted revision: changes up to and including it are gone.
    pub compacted: Revision,
    /// The total size of keys and values in all versions, in bytes.
    pub bytes: u64,
    /// Memory used by the live keys; see [`PackedVersion::memory`].
    pub live_memory: u64,
    pub authors: Authors,
    live: OrdSet<PackedVersion>,
    history: History,
}

/// The next revision, while it is being built.
#[derive(Debug)]
pub(crate) struct Draft {
    pub revision: Revision,
    wall_ms: u64,
    author: Option<AuthorId>,
    events: Vec<Event>,
}

impl Draft {
    /// Returns the key that was written last in this revision.
    pub fn last_key(&self) -> Option<Bytes> {
        self.events.last().map(|event| event.version.own_key())
    }

    /// Notes that the key which was written last had an expiry time.
    pub fn note_end(&mut self) {
        if let Some(event) = self.events.last_mut() {
            event.had_end = true;
        }
    }
}

/// The data that a put writes.
#[derive(Debug)]
pub(crate) struct KeyWrite<'a> {
    pub key: &'a [u8],
    pub value: &'a [u8],
    pub session: Option<SessionId>,
    pub claim: bool,
    /// Recreate the key: give it a new create revision, and restart its version count.
    pub anew: bool,
}

impl Keyspace {
    /// Creates an empty keyspace at these revisions, for restoring a snapshot.
    pub fn at(revision: Revision, compacted: Revision) -> Self {
        Self { revision, compacted, ..Self::default() }
    }

    pub fn get(&self, key: &[u8]) -> Option<&PackedVersion> {
        self.live.get(key)
    }

    /// The number of live keys.
    pub fn len(&self) -> usize {
        self.live.len()
    }

    /// All live keys, in order.
    pub fn live(&self) -> impl Iterator<Item = &PackedVersion> {
        self.live.iter()
    }

    /// Live keys of an interval, in order.
    pub fn scan(&self, interval: &Interval) -> impl DoubleEndedIterator<Item = &PackedVersion> + use<'_> {
        let live = (!interval.is_empty()).then(|| self.live.range::<_, [u8]>(interval.bounds()));
        live.into_iter().flatten()
    }

    /// Returns the version that a key had at a revision; `None` if the key didn't exist then.
    pub fn get_at(&self, key: &[u8], revision: Revision) -> Option<PastVersion> {
        self.version_at(key, revision).filter(|version| !version.is_deleted())
    }

    fn version_at(&self, key: &[u8], revision: Revision) -> Option<PastVersion> {
        let newest = self.live.get(key).filter(|newest| newest.mod_revision() <= revision);
        newest.cloned().map(PastVersion::from).or_else(|| self.history.at(key, revision).cloned())
    }

    /// Returns the first key in the interval that existed at `revision`.
    pub fn first_at(&self, interval: &Interval, revision: Revision) -> Option<PastVersion> {
        let mut from = interval.start.clone();
        loop {
            let living = self.live.get_next(&from[..]).map(PackedVersion::key);
            let key = [living, self.history.key_from(&from)].into_iter().flatten().min()?;
            if !interval.contains(key) {
                return None;
            }
            if let Some(version) = self.get_at(key, revision) {
                return Some(version);
            }
            from = after(key);
        }
    }

    /// Returns the last key in the interval that existed at `revision`.
    pub fn last_at(&self, interval: &Interval, revision: Revision) -> Option<PastVersion> {
        let mut end = interval.end.clone();
        loop {
            let below = end.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
            let living = self.live.range::<_, [u8]>((Bound::Unbounded, below)).next_back().map(PackedVersion::key);
            let key = [living, self.history.key_below(below)].into_iter().flatten().max()?;
            if !interval.contains(key) {
                return None;
            }
            if let Some(version) = self.get_at(key, revision) {
                return Some(version);
            }
            end = Some(Bytes::copy_from_slice(key));
        }
    }

    /// Versions of a key, newest first.
    pub fn versions(&self, key: &[u8]) -> impl Iterator<Item = PastVersion> + use<'_> {
        self.live.get(key).cloned().map(PastVersion::from).into_iter().chain(self.history.of(key).rev().cloned())
    }

    /// Returns a version's author, if it is known.
    pub fn author_of(&self, version: &PackedVersion) -> Option<&Author> {
        self.authors.get(version.author()?)
    }

    /// Begins the next revision.
    pub fn draft(&self, wall_ms: u64, author: Option<&Author>) -> Draft {
        let author = author.map(|author| self.authors.id_for(author));
        Draft { revision: self.revision + 1, wall_ms, author, events: Vec::new() }
    }

    /// Writes a key. `before` must be the key's live version, or `None` if the key doesn't exist.
    pub fn put(&mut self, draft: &mut Draft, written: &KeyWrite<'_>, before: Option<&PackedVersion>) {
        let replaced = before.filter(|_| !written.anew).map(PackedVersion::fields);
        let version = KeyVersion {
            key: written.key,
            value: written.value,
            create_revision: replaced.map_or(draft.revision, |replaced| replaced.create_revision),
            mod_revision: draft.revision,
            version: replaced.map_or(0, |replaced| replaced.version).saturating_add(1),
            session: written.session,
            wall_ms: draft.wall_ms,
            claim: written.claim,
            deleted: false,
        };
        let version = PackedVersion::new(&version, draft.author);
        let replaced = self.live.insert(version.clone());
        debug_assert_eq!(
            replaced.as_ref().map(PackedVersion::mod_revision),
            before.map(PackedVersion::mod_revision),
            "another version"
        );
        if let Some(before) = before {
            self.history.push([before.clone().into()]);
        }
        self.record(draft, version, before.cloned());
    }

    /// Deletes a key, and returns its last version.
    pub fn delete(&mut self, draft: &mut Draft, key: &[u8]) -> Option<PackedVersion> {
        let before = self.live.remove(key)?;
        let tombstone = KeyVersion {
            key: before.key(),
            mod_revision: draft.revision,
            wall_ms: draft.wall_ms,
            deleted: true,
            ..KeyVersion::default()
        };
        let version = PackedVersion::new(&tombstone, draft.author);
        self.history.push([before.clone().into(), version.clone().into()]);
        self.record(draft, version, Some(before.clone()));
        Some(before)
    }

    fn record(&mut self, draft: &mut Draft, version: PackedVersion, before: Option<PackedVersion>) {
        debug_assert!(
            before.as_ref().is_none_or(|before| before.mod_revision() < draft.revision),
            "a revision has one event per key"
        );
        self.count_live(&version, before.as_ref());
        self.bytes = self.bytes.saturating_add(version.size() as u64);
        draft.events.push(Event { version, before, had_end: false });
    }

    /// Updates the memory count for a version that replaces `before`.
    fn count_live(&mut self, version: &PackedVersion, before: Option<&PackedVersion>) {
        let after = if version.is_deleted() { 0 } else { version.memory() };
        self.live_memory = (self.live_memory + after).saturating_sub(before.map_or(0, PackedVersion::memory));
    }

    /// Commits the draft as the next revision, unless it is empty. `author` is the one with which
    /// the draft began.
    pub fn commit(&mut self, draft: Draft, author: Option<&Author>) -> Option<Arc<Change>> {
        if draft.events.is_empty() {
            return None;
        }
        debug_assert_eq!(draft.revision, self.revision + 1, "revisions only grow, one by one");
        self.revision = draft.revision;
        if let Some((id, author)) = draft.author.zip(author) {
            self.authors.add(id, author, draft.events.len() as u64);
        }
        self.history.push_revision(draft.events.iter().map(|event| event.version.clone().into()));
        Some(Arc::new(Change { revision: draft.revision, events: draft.events }))
    }

    /// Approximate size of the changes above the compacted revision, in bytes.
    pub fn history_bytes(&self) -> u64 {
        self.history.bytes
    }

    /// Returns the revision to compact to, so that the remaining history takes at most `bytes_max`
    /// bytes. Returns an earlier revision if that compaction would drop more than `revisions_max`
    /// revisions.
    pub fn excess(&self, bytes_max: u64, revisions_max: usize) -> Option<Revision> {
        self.history.excess(bytes_max, revisions_max)
    }

    /// Returns the changes starting at revision `from`, oldest first. If `before` is true, each
    /// event includes the key's previous version.
    pub fn changes(&self, from: Revision, before: bool) -> impl Iterator<Item = Result<Arc<Change>, Refusal>> + '_ {
        self.history.revisions_from(from).map(move |revision| {
            let events = revision.versions().iter().map(|version| self.event(version, before));
            let events = events.collect::<Result<_, _>>().map_err(|unreadable| unreadable.refusal(from))?;
            Ok(Arc::new(Change { revision: revision.revision(), events }))
        })
    }

    /// Returns the deletions of one revision, without the previous versions.
    pub fn deletions(&self, revision: Revision) -> Change {
        let made = self.history.revisions_from(revision).next().filter(|made| made.revision() == revision);
        let deleted = made.into_iter().flat_map(RevisionVersions::versions).filter(|version| version.is_deleted());
        // `filter_map` drops no event here: only a spilled version can fail to be read, and
        // tombstones are never spilled.
        let events = deleted.filter_map(|version| self.event(version, false).ok()).collect();
        Change { revision, events }
    }

    fn event(&self, version: &PastVersion, before: bool) -> Result<Event, Unreadable> {
        let find = || self.get_at(version.key(), version.mod_revision().saturating_sub(1));
        let before = before.then(find).flatten().map(|before| self.history.read(&before)).transpose()?;
        Ok(Event { version: self.history.read(version)?, before, had_end: false })
    }

    /// Returns the complete version, for a read at the revision `requested`.
    ///
    /// # Errors
    /// If a spilled version can't be read back. The refusal is the same as for a compacted
    /// revision.
    pub fn read(&self, version: &PastVersion, requested: Revision) -> Result<PackedVersion, Refusal> {
        self.history.read(version).map_err(|unreadable| unreadable.refusal(requested))
    }

    /// Discards the versions that were replaced or deleted up to `revision`. The time taken is
    /// proportional to the number of discarded versions.
    pub fn compact(&mut self, revision: Revision) {
        self.history.compact(revision, |discarded| {
            self.bytes = self.bytes.saturating_sub(discarded.size() as u64);
            if let Some(author) = discarded.author() {
                self.authors.release(author);
            }
        });
        self.compacted = revision;
    }

    /// See [`crate::State::replaced`].
    pub fn replaced(&self, limits: &SpillLimits) -> Option<SpillBatch> {
        self.history.replaced(limits, self.compacted)
    }

    /// See [`crate::State::spill`].
    pub fn spill(&mut self, batch: &mut SpilledBatch, versions_max: usize) -> bool {
        self.history.spill(batch, versions_max, self.compacted)
    }

    /// Returns the versions at or below the compacted revision, in key order.
    pub fn base(&self) -> impl Iterator<Item = io::Result<PackedVersion>> + Send + '_ {
        // A key has at most one version at or below the compacted revision. That version is the
        // key's oldest, and may still be live.
        let mut living = self.live.iter().filter(|version| version.mod_revision() <= self.compacted).peekable();
        let oldest = self.history.keys().filter_map(|versions| versions.get(0));
        let mut older = oldest.filter(|version| version.mod_revision() <= self.compacted).peekable();
        let mut next_older = move |alive: Option<&&PackedVersion>| {
            older.next_if(|old| alive.is_none_or(|alive| old.key() < alive.key()))
        };
        iter::from_fn(move || match next_older(living.peek()) {
            Some(old) => Some(self.history.read(old).map_err(io::Error::from)),
            None => living.next().map(|alive| Ok(alive.clone())),
        })
    }

    /// Returns the versions above the compacted revision, in the order in which they were written.
    pub fn later(&self) -> impl Iterator<Item = io::Result<PackedVersion>> + Send + '_ {
        let versions = self.history.revisions_from(0).flat_map(|revision| revision.versions());
        versions.map(|version| Ok(self.history.read(version)?))
    }

    /// Packs a version from a snapshot for [`Self::restore`], and counts it for its author.
    pub fn adopt(&mut self, version: &KeyVersion, author: Option<&Author>) -> PackedVersion {
        let id = author.map(|author| {
            let id = self.authors.id_for(author);
            self.authors.add(id, author, 1);
            id
        });
        PackedVersion::new(version, id)
    }

    /// Restores versions from a snapshot. Call it first for each single version from
    /// [`Self::base`], and then once per revision for the versions from [`Self::later`].
    ///
    /// # Errors
    /// A description of the problem, if the versions are invalid.
    pub fn restore(&mut self, revision: Revision, versions: Vec<PackedVersion>) -> Result<(), String> {
        for version in &versions {
            self.bytes = self.bytes.saturating_add(version.size() as u64);
            let alive = self.live.get(version.key()).map(PackedVersion::mod_revision);
            let newest = alive.or_else(|| self.history.newest(version.key()).map(PastVersion::mod_revision));
            if newest.is_some_and(|newest| newest >= revision) {
                return Err(format!("key {} is not in order in revision {revision}", name(version.key())));
            }
            let before = match version.is_deleted() {
                true => self.live.remove(version.key()),
                false => self.live.insert(version.clone()),
            };
            self.count_live(version, before.as_ref());
            let tombstone = version.is_deleted().then(|| version.clone());
            before.into_iter().chain(tombstone).for_each(|older| self.history.push([older.into()]));
        }
        if revision > self.compacted {
            if self.history.newest_revision().is_some_and(|newest| newest >= revision) {
                return Err(format!("revision {revision} is out of order"));
            }
            self.history.push_revision(versions.into_iter().map(PastVersion::from));
        }
        Ok(())
    }
}

/// Formats a key for error messages.
pub(crate) fn name(key: &[u8]) -> String {
    String::from_utf8_lossy(key).into_owned()
}

/// Returns the smallest key that is greater than this one.
pub(crate) fn after(key: &[u8]) -> Bytes {
    let mut after = Vec::with_capacity(key.len() + 1);
    after.extend_from_slice(key);
    after.push(0);
    after.into()
}
