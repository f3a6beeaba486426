//! Versions that have left memory.
//!
//! The state has every version of a key since the compacted revision, and hardly anybody asks for
//! those that were replaced. The state's owner may move them to files: [`State::replaced`] gathers
//! them, and [`State::spill`] replaces them with their positions there. That changes nothing that
//! can be read, and each replica does it when it likes: it is not a part of the state.
//!
//! Versions are spilled in the order in which they were replaced, which is that in which compacting
//! forgets them. So a spill is let go as a whole, and nothing in it is ever moved. States that were
//! cloned before hold it for as long as they need it.

use std::fmt::Debug;
use std::io;
use std::sync::Arc;

use crate::command::Revision;
use crate::keyspace::PastVersion;
use crate::state::State;

/// Where versions stand. What was written there doesn't change, and is there for as long as this
/// is.
pub trait Spill: Debug + Send + Sync {
    /// Fills `bytes` from this place on. May block.
    ///
    /// # Errors
    /// If they can't be read. The history that needs them is refused then as if it had been
    /// compacted.
    fn read_at(&self, offset: u64, bytes: &mut [u8]) -> io::Result<()>;
}

/// For simulations and tests.
impl Spill for Vec<u8> {
    fn read_at(&self, offset: u64, bytes: &mut [u8]) -> io::Result<()> {
        let from = usize::try_from(offset).ok().and_then(|offset| self.get(offset..));
        let found = from.and_then(|rest| rest.get(..bytes.len())).ok_or(io::ErrorKind::UnexpectedEof)?;
        bytes.copy_from_slice(found);
        Ok(())
    }
}

/// Which versions are to leave memory.
#[derive(Clone, Copy, Debug)]
pub struct SpillLimits {
    /// Those that were replaced up to this revision.
    pub upto: Revision,
    /// So many revisions are looked at, at most.
    pub revisions_max: usize,
    /// After the revision with which they have so many bytes no further one is looked at.
    pub bytes_max: usize,
    /// Those with a value of so many bytes or more: a place takes some bytes, too.
    pub value_bytes_min: usize,
}

/// Versions that were replaced, gathered to be spilled.
#[derive(Debug)]
pub struct SpillBatch {
    /// All that was replaced after this revision…
    pub(crate) after: Revision,
    /// …and up to this one, and is worth it.
    pub(crate) until: Revision,
    pub(crate) versions: Vec<PastVersion>,
    pub(crate) bytes: Vec<u8>,
}

impl SpillBatch {
    /// What is to be written.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// It was written there, from this place on.
    pub fn written_to(self, spill: Arc<dyn Spill>, offset: u64) -> SpilledBatch {
        let Self { after, until, versions, .. } = self;
        SpilledBatch { after, until, versions: versions.into_iter(), spill, offset }
    }
}

/// Versions that were written to a spill, and are given up one after the other.
#[derive(Debug)]
pub struct SpilledBatch {
    pub(crate) after: Revision,
    pub(crate) until: Revision,
    pub(crate) versions: std::vec::IntoIter<PastVersion>,
    pub(crate) spill: Arc<dyn Spill>,
    /// Where the next one begins.
    pub(crate) offset: u64,
}

impl State {
    /// Gathers such versions, the first replaced first. `None` if all revisions were looked at
    /// before.
    pub fn replaced(&self, limits: &SpillLimits) -> Option<SpillBatch> {
        self.keyspace.replaced(limits)
    }

    /// Gives up so many of these versions, and says whether more are left. Takes some microseconds
    /// for each.
    pub fn spill(&mut self, batch: &mut SpilledBatch, versions_max: usize) -> bool {
        self.keyspace.spill(batch, versions_max)
    }
}
