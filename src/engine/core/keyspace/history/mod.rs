//! What the keyspace was before: versions that are not the newest of a living key, and what each
//! revision changed.
//!
//! A reader gets a [`PastVersion`], and its value from [`History::read`]. Only this folder knows
//! that versions may be in files.

mod past_version;
mod spills;
mod versions;

use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use imbl::{OrdMap, Vector};

use crate::command::Revision;
pub(crate) use past_version::PastVersion;
use spills::Spills;
pub(super) use spills::Unreadable;
use versions::Versions;

/// See the module. Cloning shares structure.
#[derive(Clone, Debug, Default)]
pub(super) struct History {
    /// Replaced versions and tombstones, the oldest of a key first. Each key's are shared as a
    /// whole: a node of the map is copied for each of its keys that is written after a clone.
    by_key: OrdMap<Bytes, Arc<Versions>>,
    /// Above the compacted revision, oldest first.
    revisions: Vector<RevisionVersions>,
    /// What these revisions take; see [`RevisionVersions::cost`].
    pub bytes: u64,
    spills: Spills,
}

/// What a version takes in memory beside its key and value, in the history of a key that is often
/// written.
const VERSION_BYTES: u64 = 128;

/// The versions that one revision made, tombstones included.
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

    /// About the bytes that it takes, as long as all of its versions were replaced since.
    fn cost(&self) -> u64 {
        self.versions().iter().map(|version| VERSION_BYTES + version.size() as u64).sum()
    }
}

impl History {
    /// Adds a version that was replaced, or a tombstone; it is newer than all that are here of its
    /// key.
    pub fn push(&mut self, version: PastVersion) {
        match self.by_key.get_mut(version.key()) {
            Some(versions) => Arc::make_mut(versions).push(version),
            None => drop(self.by_key.insert(version.own_key(), Arc::new(Versions::from(version)))),
        }
    }

    /// Adds what the newest revision made.
    pub fn push_revision(&mut self, versions: impl ExactSizeIterator<Item = PastVersion>) {
        let revision = RevisionVersions::of(versions);
        self.bytes = self.bytes.saturating_add(revision.cost());
        self.revisions.push_back(revision);
    }

    /// The newest version of a key that is here.
    pub fn newest(&self, key: &[u8]) -> Option<&PastVersion> {
        let versions = self.by_key.get(key)?;
        versions.get(versions.len().checked_sub(1)?)
    }

    /// The newest of a key at a revision.
    pub fn at(&self, key: &[u8], revision: Revision) -> Option<&PastVersion> {
        let versions = self.by_key.get(key)?;
        match versions.find(revision) {
            Ok(index) => versions.get(index),
            Err(index) => versions.get(index.checked_sub(1)?),
        }
    }

    /// All of a key, the oldest first.
    pub fn of(&self, key: &[u8]) -> impl DoubleEndedIterator<Item = &PastVersion> + use<'_> {
        self.by_key.get(key).into_iter().flat_map(|versions| versions.iter())
    }

    /// All, in the order of their keys, the oldest of a key first.
    pub fn keys(&self) -> impl Iterator<Item = &Versions> + Send + '_ {
        self.by_key.values().map(|versions| &**versions)
    }

    /// The first key from this one on.
    pub fn key_from(&self, from: &[u8]) -> Option<&[u8]> {
        self.by_key.get_next(from).map(|(key, _)| &key[..])
    }

    /// The last key below the end.
    pub fn key_below(&self, end: Bound<&[u8]>) -> Option<&[u8]> {
        self.by_key.range::<_, [u8]>((Bound::Unbounded, end)).next_back().map(|(key, _)| &key[..])
    }

    /// The newest revision that changed something and wasn't compacted.
    pub fn newest_revision(&self) -> Option<Revision> {
        self.revisions.last().map(RevisionVersions::revision)
    }

    /// What each revision made, from one on.
    pub fn revisions_from(&self, from: Revision) -> impl Iterator<Item = &RevisionVersions> + Send {
        let (Ok(first) | Err(first)) = self.find_revision(from);
        self.revisions.focus().narrow(first..).into_iter()
    }

    /// Where a revision is listed, or would be.
    fn find_revision(&self, revision: Revision) -> Result<usize, usize> {
        // They follow one another, unless a snapshot said otherwise.
        let after = revision.saturating_sub(self.revisions.front().map_or(0, RevisionVersions::revision));
        let guess = usize::try_from(after).unwrap_or(usize::MAX);
        match self.revisions.get(guess).filter(|found| found.revision() == revision) {
            Some(_) => Ok(guess),
            None => self.revisions.binary_search_by_key(&revision, RevisionVersions::revision),
        }
    }

    /// The revision up to which to compact so that the changes after it take no more than so many
    /// bytes. At most so many revisions are given up.
    pub fn excess(&self, bytes_max: u64, revisions_max: usize) -> Option<Revision> {
        let mut left = self.bytes;
        let too_many = self.revisions.iter().take(revisions_max).take_while(|revision| {
            let is_one = left > bytes_max;
            left = left.saturating_sub(revision.cost());
            is_one
        });
        too_many.last().map(RevisionVersions::revision)
    }

    /// Forgets what isn't the newest at `revision`, and gives the bytes of the keys and values.
    /// Takes time in proportion to what is forgotten.
    pub fn compact(&mut self, revision: Revision) -> u64 {
        let mut forgotten = 0;
        while self.revisions.front().is_some_and(|oldest| oldest.revision() <= revision)
            && let Some(oldest) = self.revisions.pop_front()
        {
            self.bytes = self.bytes.saturating_sub(oldest.cost());
            for version in oldest.versions() {
                // What stands before it, and a tombstone itself.
                let upto = oldest.revision() - u64::from(!version.is_deleted());
                forgotten += self.forget(version.key(), upto);
            }
        }
        self.spills.forget(revision);
        forgotten
    }

    /// Forgets versions of a key up to a revision, and gives the bytes of their keys and values.
    fn forget(&mut self, key: &[u8], upto: Revision) -> u64 {
        let Some(versions) = self.by_key.get_mut(key) else { return 0 };
        let is_old = |version: &PastVersion| version.mod_revision() <= upto;
        if !versions.get(0).is_some_and(is_old) {
            return 0;
        }
        let (versions, mut bytes) = (Arc::make_mut(versions), 0);
        while let Some(oldest) = versions.get(0).filter(|oldest| is_old(oldest)) {
            bytes += oldest.size() as u64;
            versions.pop_oldest();
        }
        if versions.len() == 0 {
            self.by_key.remove(key);
        }
        bytes
    }
}
