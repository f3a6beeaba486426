//! The keyspace's history: replaced versions, tombstones, and the changes of each revision.
//!
//! A reader gets a [`PastVersion`], and its value from [`History::read`]. Only this module knows
//! that versions may have been spilled to files.

pub(crate) mod past_version;
mod spills;
mod versions;

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use imbl::{OrdMap, Vector};

use super::packed::PackedVersion;
use super::span::Interval;
use super::spill::{SpillBatch, SpillLimits, SpilledBatch};
use crate::command::Revision;
pub(crate) use past_version::PastVersion;
use past_version::SpillLocation;
pub(super) use spills::Unreadable;
use spills::{CHECKSUM_BYTES, Spills, checksum};
use versions::Versions;

/// Past versions, indexed by key and by revision. Clones share structure.
#[derive(Clone, Debug, Default)]
pub(super) struct History {
    /// Each key's replaced versions and tombstones, oldest first. Each list is in an `Arc` to keep
    /// writes cheap: after the map was cloned, a write copies a whole node of the map. Without the
    /// `Arc`, that would also copy the list of every key in the node.
    by_key: OrdMap<Bytes, Arc<Versions>>,
    /// The revisions newer than the compacted revision, oldest first.
    revisions: Vector<RevisionVersions>,
    /// The total size of `revisions`, in bytes; see [`RevisionVersions::cost`].
    pub bytes: u64,
    spills: Spills,
}

/// The memory overhead of one version in the history, excluding key and value, for a key that is
/// written often.
const VERSION_BYTES: u64 = 128;

/// The versions that one revision wrote, tombstones included.
#[derive(Clone, Debug)]
pub(super) enum RevisionVersions {
    One(PastVersion),
    Many(Arc<[PastVersion]>),
}

impl RevisionVersions {
    fn of(mut versions: impl ExactSizeIterator<Item = PastVersion>) -> Self {
        match versions.next() {
            Some(only) if versions.len() == 0 => Self::One(only),
            first => Self::Many(first.into_iter().chain(versions).collect()),
        }
    }

    pub fn versions(&self) -> &[PastVersion] {
        match self {
            Self::One(version) => std::slice::from_ref(version),
            Self::Many(versions) => versions,
        }
    }

    fn versions_mut(&mut self) -> &mut [PastVersion] {
        match self {
            Self::One(version) => std::slice::from_mut(version),
            Self::Many(versions) => Arc::make_mut(versions),
        }
    }

    pub fn revision(&self) -> Revision {
        self.versions().first().map_or(0, PastVersion::mod_revision)
    }

    /// Estimates the bytes of history that this revision will take once all its versions have been
    /// replaced.
    fn cost(&self) -> u64 {
        self.versions().iter().map(|version| VERSION_BYTES + version.size() as u64).sum()
    }
}

impl History {
    /// Appends a replaced version, or a deleted one and its tombstone. They must be newer than the
    /// key's other past versions.
    pub fn push<const N: usize>(&mut self, newest: [PastVersion; N]) {
        let Some(first) = newest.first() else { return };
        match self.by_key.get_mut(first.key()).map(Arc::make_mut) {
            Some(versions) => newest.into_iter().for_each(|version| versions.push(version)),
            None => drop(self.by_key.insert(first.own_key(), Arc::new(Versions::Short(newest.into())))),
        }
    }

    /// Appends the versions that the newest revision wrote.
    pub fn push_revision(&mut self, versions: impl ExactSizeIterator<Item = PastVersion>) {
        let revision = RevisionVersions::of(versions);
        self.bytes = self.bytes.saturating_add(revision.cost());
        self.revisions.push_back(revision);
    }

    /// Returns a key's newest past version.
    pub fn newest(&self, key: &[u8]) -> Option<&PastVersion> {
        let versions = self.by_key.get(key)?;
        versions.get(versions.len().checked_sub(1)?)
    }

    /// Returns a key's newest past version at or before a revision.
    pub fn at(&self, key: &[u8], revision: Revision) -> Option<&PastVersion> {
        self.by_key.get(key)?.before(revision.saturating_add(1), None).map(|(_, version)| version)
    }

    /// Returns all past versions of a key, oldest first.
    pub fn of(&self, key: &[u8]) -> impl DoubleEndedIterator<Item = &PastVersion> + use<'_> {
        self.by_key.get(key).into_iter().flat_map(|versions| versions.iter())
    }

    /// Returns each key's list of past versions, in key order.
    pub fn keys(&self) -> impl Iterator<Item = &Versions> + Send + '_ {
        self.by_key.values().map(|versions| &**versions)
    }

    /// Like [`History::keys`], for the keys of an interval that isn't empty.
    pub fn keys_in(&self, interval: &Interval) -> impl Iterator<Item = &Versions> + use<'_> {
        self.by_key.range::<_, [u8]>(interval.bounds()).map(|(_, versions)| &**versions)
    }

    /// Returns the first key that is greater than or equal to `from`.
    pub fn key_from(&self, from: &[u8]) -> Option<&[u8]> {
        self.by_key.get_next(from).map(|(key, _)| &key[..])
    }

    /// Returns the last key before the bound `end`.
    pub fn key_below(&self, end: Bound<&[u8]>) -> Option<&[u8]> {
        self.by_key.range::<_, [u8]>((Bound::Unbounded, end)).next_back().map(|(key, _)| &key[..])
    }

    /// The newest revision that changed something and hasn't been compacted.
    pub fn newest_revision(&self) -> Option<Revision> {
        self.revisions.last().map(RevisionVersions::revision)
    }

    /// Returns the versions that each revision wrote, starting at `from`.
    pub fn revisions_from(&self, from: Revision) -> impl Iterator<Item = &RevisionVersions> + Send {
        let (Ok(first) | Err(first)) = self.find_revision(from);
        self.revisions.focus().narrow(first..).into_iter()
    }

    /// Returns `Ok` with a revision's index in the list, or `Err` with the index at which the
    /// revision would be inserted.
    fn find_revision(&self, revision: Revision) -> Result<usize, usize> {
        // Revisions are usually consecutive, so try the direct offset first.
        let after = revision.saturating_sub(self.revisions.front().map_or(0, RevisionVersions::revision));
        let guess = usize::try_from(after).unwrap_or(usize::MAX);
        match self.revisions.get(guess).filter(|found| found.revision() == revision) {
            Some(_) => Ok(guess),
            None => self.revisions.binary_search_by_key(&revision, RevisionVersions::revision),
        }
    }

    /// Returns the revision to compact to, so that the remaining history takes at most `bytes_max`
    /// bytes. Returns an earlier revision if that compaction would drop more than `revisions_max`
    /// revisions.
    pub fn excess(&self, bytes_max: u64, revisions_max: usize) -> Option<Revision> {
        let mut left = self.bytes;
        let too_many = self.revisions.iter().take(revisions_max).take_while(|revision| {
            let is_one = left > bytes_max;
            left = left.saturating_sub(revision.cost());
            is_one
        });
        too_many.last().map(RevisionVersions::revision)
    }

    /// Discards the versions that were replaced or deleted up to `revision`, and shows each to
    /// `discarded`. The time taken is proportional to their number.
    pub fn compact(&mut self, revision: Revision, mut discarded: impl FnMut(&PastVersion)) {
        while self.revisions.front().is_some_and(|oldest| oldest.revision() <= revision)
            && let Some(oldest) = self.revisions.pop_front()
        {
            self.bytes = self.bytes.saturating_sub(oldest.cost());
            for version in oldest.versions() {
                // Discard the key's earlier versions. If this version is a tombstone, discard it
                // too.
                let upto = oldest.revision() - u64::from(!version.is_deleted());
                self.forget(version.key(), upto, &mut discarded);
            }
        }
        self.spills.forget(revision);
    }

    /// Discards a key's versions up to a revision.
    fn forget(&mut self, key: &[u8], upto: Revision, mut discarded: impl FnMut(&PastVersion)) {
        let Some(versions) = self.by_key.get_mut(key) else { return };
        let is_old = |version: &PastVersion| version.mod_revision() <= upto;
        if !versions.get(0).is_some_and(is_old) {
            return;
        }
        let versions = Arc::make_mut(versions);
        while let Some(oldest) = versions.get(0).filter(|oldest| is_old(oldest)) {
            discarded(oldest);
            versions.pop_oldest();
        }
        if versions.len() == 0 {
            self.by_key.remove(key);
        }
    }

    /// Returns the complete version. If the version was spilled, reads it back from the spill file.
    pub fn read(&self, version: &PastVersion) -> Result<PackedVersion, Unreadable> {
        match version.in_memory() {
            Ok(packed) => Ok(packed.clone()),
            Err(location) => {
                #[cfg(madsim)]
                ringfence_probes::hit(ringfence_probes::marks::HISTORY_READ_BACK);
                self.spills.read(version, location)
            }
        }
    }

    /// See [`crate::State::replaced`].
    pub fn replaced(&self, limits: &SpillLimits, compacted: Revision) -> Option<SpillBatch> {
        let after = self.spills.until.max(compacted);
        let mut batch = SpillBatch { after: self.spills.until, until: after, versions: Vec::new(), bytes: Vec::new() };
        let revisions = self.revisions_from(after + 1).take(limits.revisions_max);
        // A key's versions are replaced in order, so each follows the one that was found last.
        let mut next_indexes = BTreeMap::new();
        for revision in revisions.take_while(|revision| revision.revision() <= limits.upto) {
            if batch.bytes.len() >= limits.bytes_max {
                break;
            }
            batch.until = revision.revision();
            for key in revision.versions().iter().map(PastVersion::key) {
                let next = next_indexes.entry(key).or_default();
                let replaced = self.by_key.get(key).and_then(|versions| versions.before(batch.until, *next));
                let Some((index, version)) = replaced else { continue };
                *next = Some(index + 1);
                if let Ok(packed) = version.in_memory()
                    && packed.value().len() >= limits.value_bytes_min
                {
                    batch.bytes.extend_from_slice(&checksum(version, packed.as_ref()));
                    batch.bytes.extend_from_slice(packed.as_ref());
                    batch.versions.push((index, version.clone()));
                }
            }
        }
        (batch.until > after).then_some(batch)
    }

    /// See [`crate::State::spill`].
    pub fn spill(&mut self, batch: &mut SpilledBatch, versions_max: usize, compacted: Revision) -> bool {
        // Ignore a batch that doesn't begin where this state's last spill ended. Such a batch was
        // gathered from a different state.
        if ![batch.after, batch.until].contains(&self.spills.until) {
            return false;
        }
        self.spills.until = batch.until;
        if batch.versions.len() == 0 || batch.until <= compacted {
            return false;
        }
        let spill = self.spills.number(&batch.spill, batch.until);
        for (index, version) in batch.versions.by_ref().take(versions_max) {
            // Every version in a batch is in memory, so the `continue` is never reached.
            let Ok(packed) = version.in_memory() else { continue };
            let bytes = packed.as_ref().len() as u64;
            let location = SpillLocation { spill, offset: batch.offset, bytes, size: packed.size() as u64 };
            batch.offset += CHECKSUM_BYTES as u64 + bytes;
            // This does nothing if the version was compacted meanwhile.
            self.replace(&version, index, &PastVersion::spilled(packed, location));
        }
        batch.versions.len() > 0
    }

    /// Replaces `version` with `other` in both `by_key` and `revisions`. Does nothing where
    /// `version` is no longer present. `index` is its place in its key's list, unless a compaction
    /// has moved it.
    fn replace(&mut self, version: &PastVersion, index: usize, other: &PastVersion) {
        let revision = version.mod_revision();
        let find = |versions: &Versions| match versions.get(index) {
            Some(found) if found.is(version) => Ok(index),
            _ => versions.find(revision),
        };
        if let Some(versions) = self.by_key.get_mut(version.key())
            && let Ok(index) = find(versions)
            && let Some(found) = Arc::make_mut(versions).get_mut(index).filter(|found| found.is(version))
        {
            *found = other.clone();
        }
        if let Ok(index) = self.find_revision(revision)
            && let Some(listed) = self.revisions.get_mut(index)
            && let Some(found) = listed.versions_mut().iter_mut().find(|found| found.is(version))
        {
            *found = other.clone();
        }
    }
}
