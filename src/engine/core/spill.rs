//! Moves replaced versions out of memory ("spilling").
//!
//! The state keeps every version of a key since the compacted revision, but replaced versions are
//! rarely read. The state's owner may move them to files: [`State::replaced`] gathers them, and
//! [`State::spill`] replaces them with their positions there. Reads see no difference, and each
//! replica spills whenever it likes: spilling isn't part of the replicated state.
//!
//! Versions are spilled in the order in which they were replaced, which is also the order in which
//! compaction discards them. So a spill is dropped as a whole, and its contents never move. Earlier
//! clones of the state keep it alive for as long as they need it.
//!
//! [`State::replaced`]: crate::State::replaced
//! [`State::spill`]: crate::State::spill

use std::fmt::Debug;
use std::io;
use std::sync::Arc;

use crate::command::Revision;
use crate::keyspace::PastVersion;

/// Storage for spilled versions. Written bytes never change, and stay readable while this value
/// lives.
pub trait Spill: Debug + Send + Sync {
    /// Fills `bytes` from `offset` on. May block.
    ///
    /// # Errors
    /// If the bytes can't be read. Reads that need them are then refused as if compacted.
    fn read_at(&self, offset: u64, bytes: &mut [u8]) -> io::Result<()>;
}

/// Keeps spilled data in memory, for simulations and tests.
impl Spill for Vec<u8> {
    fn read_at(&self, offset: u64, bytes: &mut [u8]) -> io::Result<()> {
        let from = usize::try_from(offset).ok().and_then(|offset| self.get(offset..));
        let found = from.and_then(|rest| rest.get(..bytes.len())).ok_or(io::ErrorKind::UnexpectedEof)?;
        bytes.copy_from_slice(found);
        Ok(())
    }
}

/// Selects the versions to spill.
#[derive(Clone, Copy, Debug)]
pub struct SpillLimits {
    /// Only versions replaced up to this revision.
    pub upto: Revision,
    /// Maximum number of revisions to scan.
    pub revisions_max: usize,
    /// Stop after the revision that brings the batch to this size.
    pub bytes_max: usize,
    /// Spill only values of at least this size. The stub that replaces a value takes memory too, so
    /// smaller ones would save little.
    pub value_bytes_min: usize,
}

/// Versions that were replaced, gathered to be spilled.
#[derive(Debug)]
pub struct SpillBatch {
    /// The batch covers versions replaced after this revision.
    pub(crate) after: Revision,
    /// The batch covers versions replaced up to and including this revision.
    pub(crate) until: Revision,
    pub(crate) versions: Vec<PastVersion>,
    pub(crate) bytes: Vec<u8>,
}

impl SpillBatch {
    /// Returns the bytes to write to a spill.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Records that the bytes were written to `spill` at `offset`.
    pub fn written_to(self, spill: Arc<dyn Spill>, offset: u64) -> SpilledBatch {
        let Self { after, until, versions, .. } = self;
        SpilledBatch { after, until, versions: versions.into_iter(), spill, offset }
    }
}

/// Versions that were written to a spill, and can now be dropped from memory in steps.
#[derive(Debug)]
pub struct SpilledBatch {
    pub(crate) after: Revision,
    pub(crate) until: Revision,
    pub(crate) versions: std::vec::IntoIter<PastVersion>,
    pub(crate) spill: Arc<dyn Spill>,
    /// The next version's offset in the spill.
    pub(crate) offset: u64,
}
