//! Reads a whole log and checks each mark and record. Writes nothing.

use std::io;

use prost::Message;
use ringfence_proto::storage as pb;
use ringfence_replica::tunable;

use super::{
    record::{self, missing},
    sizes::Sizes,
};
use crate::{
    codec,
    storage::backends::{Mark, ReadLog},
    types::{LogEntry, LogId, Vote},
};

/// The bytes of records that are read at a time.
const READ_BYTES_MAX: usize = 4 << 20;

/// A summary of an intact log.
#[derive(Debug, Default)]
pub struct Scan {
    pub purged: Option<LogId>,
    /// The last entry that is known to be committed.
    pub committed: Option<LogId>,
    pub vote: Option<Vote>,
    /// The last entry; `None` if no entries follow the purged ones.
    pub last: Option<LogId>,
    pub(super) sizes: Sizes,
}

impl Scan {
    /// Reads the marks and all records. The records must be consecutive and intact.
    ///
    /// # Errors
    /// [`io::ErrorKind::InvalidData`] with the location if the log is damaged, or an I/O error from
    /// the disk.
    pub fn of(engine: &dyn ReadLog) -> io::Result<Self> {
        Self::visiting(engine, |_| {})
    }

    /// Returns the number of entries after `index`, and about their size in bytes.
    pub fn after(&self, index: u64) -> (u64, u64) {
        (self.last.map_or(0, |last| last.index.saturating_sub(index)), self.sizes.after(index))
    }

    /// Scans the log like [`Scan::of`], and also passes each entry to `visit`, in order.
    pub fn visiting(engine: &dyn ReadLog, mut visit: impl FnMut(LogEntry)) -> io::Result<Self> {
        let vote = mark::<pb::Vote>(engine, Mark::Vote)?;
        let mut scan = Self {
            purged: mark::<pb::LogId>(engine, Mark::Purged)?.as_ref().map(codec::log_id_from),
            committed: mark::<pb::LogId>(engine, Mark::Committed)?.as_ref().map(codec::log_id_from),
            vote: vote.map(|vote| codec::vote_from(Some(&vote))).transpose()?,
            ..Self::default()
        };
        let end = engine.bounds()?.map_or(0, |(_, last)| last + 1);
        let mut next = scan.first();
        while next < end {
            let records = engine.read(next..end, tunable("scan-bytes", READ_BYTES_MAX))?;
            if records.is_empty() {
                return Err(missing(next));
            }
            for (index, record) in &records {
                if *index != next {
                    return Err(missing(next));
                }
                let entry = record::open_entry(*index, record)?;
                if scan.last.is_some_and(|last| entry.log_id.leader_id.term < last.leader_id.term) {
                    let what = format!("tree log, index {index}: its term is lower than that of the entry before it");
                    return Err(io::Error::new(io::ErrorKind::InvalidData, what));
                }
                scan.last = Some(entry.log_id);
                scan.sizes.add(*index, record.len() as u64);
                visit(entry);
                next += 1;
            }
        }
        Ok(scan)
    }

    /// The index of the first entry. If the log is empty, the index that the next entry gets.
    pub fn first(&self) -> u64 {
        self.purged.map_or(0, |purged| purged.index + 1)
    }

    /// The index of the last entry, purged or not.
    pub fn end(&self) -> Option<u64> {
        self.last.or(self.purged).map(|last| last.index)
    }
}

/// Reads and decodes a mark.
pub fn mark<M: Message + Default>(engine: &dyn ReadLog, mark: Mark) -> io::Result<Option<M>> {
    engine.mark(mark)?.map(|value| record::open_mark(mark, &value)).transpose()
}
