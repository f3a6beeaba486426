//! The part of history that isn't in memory; see [`crate::spill`].

use std::io;
use std::sync::Arc;

use imbl::Vector;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::past_version::SpillLocation;
use super::{History, PastVersion};
use crate::command::Revision;
use crate::keyspace::packed::PackedVersion;
use crate::refusal::Refusal;
use crate::spill::{Spill, SpillBatch, SpillLimits, SpilledBatch};

/// A checksum precedes each spilled version, so that wrong bytes are never mistaken for it.
const CHECKSUM_BYTES: usize = size_of::<u64>();

/// Spills that are still needed, the oldest first.
#[derive(Clone, Debug, Default)]
pub(super) struct Spills {
    needed: Vector<NeededSpill>,
    /// Versions replaced up to this revision have already been considered for spilling.
    until: Revision,
}

#[derive(Clone, Debug)]
struct NeededSpill {
    number: u64,
    /// All versions in the spill were replaced by this revision, so only earlier revisions need it.
    until: Revision,
    spill: Arc<dyn Spill>,
}

/// The error when a spilled version can't be read back.
#[derive(Debug)]
pub(in crate::keyspace) struct Unreadable {
    /// Reads at this revision or later don't need the version.
    until: Revision,
    error: io::Error,
}

impl Unreadable {
    /// Returns the refusal for a read that needs the version: as if its revision were compacted.
    pub fn refusal(&self, requested: Revision) -> Refusal {
        Refusal::RevisionCompacted { requested, compacted: self.until }
    }
}

impl From<Unreadable> for io::Error {
    fn from(unreadable: Unreadable) -> Self {
        let Unreadable { until, error } = unreadable;
        Self::new(error.kind(), format!("history up to revision {until} can't be read back: {error}"))
    }
}

impl Spills {
    /// Registers the newest spill, which holds versions replaced up to `until`, and returns its
    /// number.
    fn number(&mut self, spill: &Arc<dyn Spill>, until: Revision) -> u64 {
        let newest = self.needed.last().map(|needed| (needed.number, Arc::ptr_eq(&needed.spill, spill)));
        let number = match newest {
            Some((number, true)) => {
                self.needed.pop_back();
                number
            }
            Some((number, false)) => number + 1,
            None => 0,
        };
        self.needed.push_back(NeededSpill { number, until, spill: spill.clone() });
        number
    }

    /// Drops the spills that only compacted revisions needed.
    pub fn forget(&mut self, compacted: Revision) {
        while self.needed.front().is_some_and(|needed| needed.until <= compacted) {
            self.needed.pop_front();
        }
    }

    fn read(&self, version: &PastVersion, location: SpillLocation) -> Result<PackedVersion, Unreadable> {
        let needed = self.needed.binary_search_by_key(&location.spill, |needed| needed.number).ok();
        let Some(needed) = needed.and_then(|index| self.needed.get(index)) else {
            let error = io::Error::new(io::ErrorKind::NotFound, "its place is gone");
            return Err(Unreadable { until: version.mod_revision() + 1, error });
        };
        let mut bytes = vec![0; CHECKSUM_BYTES + location.bytes as usize];
        needed
            .spill
            .read_at(location.offset, &mut bytes)
            .and_then(|()| {
                let (sum, packed) = bytes.split_at(CHECKSUM_BYTES);
                if sum != checksum(version, packed) {
                    return Err(io::Error::new(io::ErrorKind::InvalidData, "a version isn't what was written"));
                }
                Ok(PackedVersion::from_bytes(packed))
            })
            .map_err(|error| Unreadable { until: needed.until, error })
    }
}

fn checksum(version: &PastVersion, packed: &[u8]) -> [u8; CHECKSUM_BYTES] {
    xxh3_64_with_seed(packed, version.mod_revision()).to_le_bytes()
}

impl History {
    /// Returns the complete version, reading it from its spill if necessary.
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
        for revision in revisions.take_while(|revision| revision.revision() <= limits.upto) {
            if batch.bytes.len() >= limits.bytes_max {
                break;
            }
            batch.until = revision.revision();
            // Find the versions that this revision replaced.
            let replaced = revision.versions().iter().filter_map(|version| self.at(version.key(), batch.until - 1));
            for (version, packed) in replaced.filter_map(|version| Some((version, version.in_memory().ok()?))) {
                if packed.value().len() >= limits.value_bytes_min {
                    batch.bytes.extend_from_slice(&checksum(version, packed.as_ref()));
                    batch.bytes.extend_from_slice(packed.as_ref());
                    batch.versions.push(version.clone());
                }
            }
        }
        (batch.until > after).then_some(batch)
    }

    /// See [`crate::State::spill`].
    pub fn spill(&mut self, batch: &mut SpilledBatch, versions_max: usize, compacted: Revision) -> bool {
        // Ignore a batch that was gathered from another state.
        if ![batch.after, batch.until].contains(&self.spills.until) {
            return false;
        }
        self.spills.until = batch.until;
        if batch.versions.len() == 0 || batch.until <= compacted {
            return false;
        }
        let spill = self.spills.number(&batch.spill, batch.until);
        for version in batch.versions.by_ref().take(versions_max) {
            // A batch holds only versions that are in memory.
            let Ok(packed) = version.in_memory() else { continue };
            let bytes = packed.as_ref().len() as u64;
            let location = SpillLocation { spill, offset: batch.offset, bytes, size: packed.size() as u64 };
            batch.offset += CHECKSUM_BYTES as u64 + bytes;
            // This does nothing if the version was compacted meanwhile.
            self.replace(&version, &PastVersion::spilled(packed, location));
        }
        batch.versions.len() > 0
    }

    /// Replaces a version with `other` in both indexes, where it is still present.
    fn replace(&mut self, version: &PastVersion, other: &PastVersion) {
        let revision = version.mod_revision();
        if let Some(versions) = self.by_key.get_mut(version.key())
            && let Ok(index) = versions.find(revision)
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
