//! Moves replaced versions from memory to files. This is called spilling, and such a file is called
//! a spill.
//!
//! The state keeps every version of a key since the compacted revision, but replaced versions are
//! rarely read. [`State::replaced`] gathers such versions, the caller writes them to a spill, and
//! [`State::spill`] then keeps only each version's file position in memory. Spilling doesn't change
//! the result of any read, so each replica may spill at any time.
//!
//! Versions are spilled in the order in which they were replaced, which is also the order in which
//! compaction discards them. So a spill is dropped as a whole, and its contents never move. A spill
//! stays alive as long as an earlier clone of the state needs it.
//!
//! [`State::replaced`]: crate::State::replaced
//! [`State::spill`]: crate::State::spill

use std::fmt::Debug;
use std::io;
use std::sync::Arc;

use crate::command::Revision;
use crate::keyspace::history::past_version::PastVersion;

/// Storage for spilled versions. Written bytes never change, and stay readable until the `Spill` is
/// dropped.
pub trait Spill: Debug + Send + Sync {
    /// Fills `bytes` with the data that starts at `offset`. May block.
    ///
    /// # Errors
    /// If the data can't be read. A query that needs the data is then refused as if its revision
    /// were compacted.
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
    /// Spill only versions that were replaced at or before this revision.
    pub upto: Revision,
    /// Maximum number of revisions to scan.
    pub revisions_max: usize,
    /// Stop after the revision that brings the batch to this size.
    pub bytes_max: usize,
    /// Spill only values of at least this size. Spilling a smaller value would save little, because
    /// the stub that replaces it takes memory too.
    pub value_bytes_min: usize,
}

/// Versions that were replaced, gathered to be spilled.
#[derive(Debug)]
pub struct SpillBatch {
    /// The batch covers versions replaced after this revision.
    pub(crate) after: Revision,
    /// The batch covers versions replaced up to and including this revision.
    pub(crate) until: Revision,
    /// Each version, after its index in its key's list.
    pub(crate) versions: Vec<(usize, PastVersion)>,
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

/// Versions that were written to a spill, and can now be dropped from memory a few at a time.
#[derive(Debug)]
pub struct SpilledBatch {
    pub(crate) after: Revision,
    pub(crate) until: Revision,
    pub(crate) versions: std::vec::IntoIter<(usize, PastVersion)>,
    pub(crate) spill: Arc<dyn Spill>,
    /// The next version's offset in the spill.
    pub(crate) offset: u64,
}
