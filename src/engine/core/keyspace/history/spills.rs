//! The part of history that isn't in memory; see [`crate::keyspace::spill`].

use std::io;
use std::sync::Arc;

use imbl::Vector;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::past_version::{PastVersion, SpillLocation};
use crate::command::Revision;
use crate::keyspace::packed::PackedVersion;
use crate::keyspace::spill::Spill;
use crate::refusal::Refusal;

/// The size of the checksum that precedes each spilled version. The checksum detects corrupt or
/// misplaced data.
pub(super) const CHECKSUM_BYTES: usize = size_of::<u64>();

/// The spills that reads may still need, oldest first.
#[derive(Clone, Debug, Default)]
pub(super) struct Spills {
    needed: Vector<NeededSpill>,
    /// Versions replaced up to this revision have already been considered for spilling.
    pub until: Revision,
}

#[derive(Clone, Debug)]
struct NeededSpill {
    number: u64,
    /// All versions in the spill were replaced at or before this revision, so only reads at earlier
    /// revisions need the spill.
    until: Revision,
    spill: Arc<dyn Spill>,
}

/// The error when a spilled version can't be read back.
#[derive(Debug)]
pub(crate) struct Unreadable {
    /// Reads at this revision or later don't need the version.
    until: Revision,
    error: io::Error,
}

impl Unreadable {
    /// Returns the refusal for a read that needs the unreadable version. The refusal reports the
    /// requested revision as compacted.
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
    /// Registers the newest spill, which holds versions replaced up to `until`. Returns the spill's
    /// number.
    pub fn number(&mut self, spill: &Arc<dyn Spill>, until: Revision) -> u64 {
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

    /// Drops the spills that were needed only for revisions that are now compacted.
    pub fn forget(&mut self, compacted: Revision) {
        while self.needed.front().is_some_and(|needed| needed.until <= compacted) {
            self.needed.pop_front();
        }
    }

    pub fn read(&self, version: &PastVersion, location: SpillLocation) -> Result<PackedVersion, Unreadable> {
        let needed = self.needed.binary_search_by_key(&location.spill, |needed| needed.number).ok();
        let Some(needed) = needed.and_then(|index| self.needed.get(index)) else {
            let error = io::Error::new(io::ErrorKind::NotFound, "its spill has been dropped");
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

pub(super) fn checksum(version: &PastVersion, packed: &[u8]) -> [u8; CHECKSUM_BYTES] {
    xxh3_64_with_seed(packed, version.mod_revision()).to_le_bytes()
}
