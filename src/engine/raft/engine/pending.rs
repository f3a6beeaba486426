//! What is durable in the [tail](super::tail) and not in the database yet.
//!
//! It goes there in the order in which it was written, and only when it must: what is removed from
//! the log before that never does. What was written stays in the tail meanwhile and is read there;
//! here is only where.

use std::{
    collections::{BTreeMap, VecDeque},
    io,
    ops::Range,
};

use bytes::Bytes;

use super::{
    Mark, Write,
    frame::{Kept, PAGE_BYTES, Place},
    sled::Database,
    tail::{TailFile, Written},
};

/// See the module.
///
/// There may be hundreds of thousands of batches, so that little is kept of each: what it writes is
/// told by what of it still counts.
///
/// Invariants: a log is what the database has from `low` up to the first of `records`, and then
/// those. Batches have consecutive numbers. Records are in the order of their batches, and so are
/// cuts.
#[derive(Debug, Default)]
pub struct PendingRecords {
    /// Oldest first.
    batches: VecDeque<Pages>,
    /// Number of the oldest.
    number: u64,
    /// Of consecutive indexes.
    records: VecDeque<Record>,
    /// Index of the first of them.
    first: u64,
    /// Records below this one are removed, wherever they are.
    low: u64,
    /// Truncations and removals, and of which batch.
    cuts: VecDeque<(u64, Write)>,
    /// The newest of each, and of which batch.
    marks: BTreeMap<Mark, (u64, Record)>,
    /// Of all frames.
    bytes: usize,
}

/// Where a frame is, in pages: files that are too long for these numbers hold sixteen tebibytes.
#[derive(Clone, Copy, Debug)]
struct Pages {
    first: u32,
    count: u32,
}

impl Pages {
    fn bytes(self) -> usize {
        self.count as usize * PAGE_BYTES
    }
}

/// Where a record or a mark's value is.
#[derive(Clone, Copy, Debug)]
struct Record {
    /// The first page of its frame.
    page: u32,
    /// Where it is in there.
    place: Place,
}

impl Record {
    fn read(self, file: &TailFile) -> io::Result<Bytes> {
        file.read(u64::from(self.page) * PAGE_BYTES as u64, self.place)
    }
}

impl PendingRecords {
    /// Whether these writes can follow here. If not, everything must be in the database before they
    /// are.
    pub fn fits(&self, writes: &[Kept]) -> bool {
        let (mut low, mut next) = (self.low, self.next());
        let first = next.map_or(u64::MAX, |_| self.first);
        writes.iter().all(|write| match write {
            Kept::Append { index, .. } => {
                let fits = *index >= low && next.is_none_or(|next| *index == next);
                next = Some(index + 1);
                fits
            }
            Kept::Mark { .. } => true,
            Kept::Truncate { from } => {
                // The database has none of what goes.
                let fits = *from >= low.max(first);
                next = next.map(|next| next.min(*from));
                fits
            }
            Kept::Remove { indexes } => {
                // From the log's beginning on.
                let fits = low == 0 || indexes.start <= low;
                low = low.max(indexes.end);
                next = next.filter(|next| *next > low);
                fits
            }
        })
    }

    /// The index that the next record has, if there are records.
    fn next(&self) -> Option<u64> {
        (!self.records.is_empty()).then(|| self.first + self.records.len() as u64)
    }

    /// Adds a batch whose writes [`PendingRecords::fits`] has found to fit.
    ///
    /// # Errors
    /// Final.
    pub fn add(&mut self, written: &Written, database: &Database) -> io::Result<()> {
        let page_bytes = PAGE_BYTES as u64;
        let frame = Pages { first: (written.at / page_bytes) as u32, count: (written.bytes / PAGE_BYTES) as u32 };
        if self.batches.is_empty() {
            self.number = written.number;
        }
        for write in &written.kept {
            match write {
                Kept::Append { index, record } => {
                    if self.records.is_empty() {
                        self.first = *index;
                    }
                    self.records.push_back(Record { page: frame.first, place: *record });
                }
                Kept::Mark { mark, value } => {
                    self.marks.insert(*mark, (written.number, Record { page: frame.first, place: *value }));
                }
                Kept::Remove { indexes } => {
                    self.cuts.push_back((written.number, Write::Remove { indexes: indexes.clone() }));
                    self.low = self.low.max(indexes.end);
                    while self.first < self.low && self.records.pop_front().is_some() {
                        self.first += 1;
                    }
                }
                Kept::Truncate { from } => {
                    self.cuts.push_back((written.number, Write::Truncate { from: *from }));
                    self.records.truncate(usize::try_from(from.saturating_sub(self.first)).unwrap_or(usize::MAX));
                    // Before a power cut it may have taken a part of what is here again.
                    database.cut(*from)?;
                }
            }
        }
        self.bytes += frame.bytes();
        self.batches.push_back(frame);
        Ok(())
    }

    /// Has the database take a batch as it is, once it has everything else.
    ///
    /// # Errors
    /// Final.
    pub fn take_alone(&mut self, written: &Written, file: &TailFile, database: &Database) -> io::Result<()> {
        self.take_all(file, database)?;
        database.take(written.number, &written.read(file)?)
    }

    /// Bytes of all frames.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The record with this index, if it is here.
    fn record(&self, index: u64) -> Option<Record> {
        self.records.get(usize::try_from(index.checked_sub(self.first)?).ok()?).copied()
    }

    /// What of the oldest batch, which this is, is still in the log.
    fn records_of(&self, oldest: Pages) -> impl Iterator<Item = Record> {
        self.records.iter().copied().take_while(move |record| record.page == oldest.first)
    }

    /// What the oldest batch, which this is, still changes of the log, or of what the database has
    /// of it. Nothing that is cut away comes after what it cuts, so that this is as good as the
    /// order in which it was written.
    fn writes_of(&self, oldest: Pages, file: &TailFile) -> io::Result<Vec<Write>> {
        let cuts = self.cuts.iter().take_while(|(number, _)| *number == self.number);
        let cuts = cuts.map(|(_, cut)| Ok(cut.clone()));
        let records = (self.first..).zip(self.records_of(oldest));
        let records = records.map(|(index, record)| Ok(Write::Append { index, record: record.read(file)? }));
        let marks = self.marks.iter().filter(|(_, (number, ..))| *number == self.number);
        let marks = marks.map(|(mark, (_, value))| Ok(Write::Mark { mark: *mark, value: value.read(file)? }));
        cuts.chain(records).chain(marks).collect()
    }

    /// The oldest batch has no record that is still in the log.
    fn oldest_is_void(&self) -> bool {
        self.batches.front().is_some_and(|oldest| self.records_of(*oldest).next().is_none())
    }

    /// Has the database take the oldest batches that have no record in the log any more, until it
    /// has removed so many pieces of records. True if there are more.
    ///
    /// # Errors
    /// Final.
    pub fn take_void(&mut self, mut pieces_max: usize, file: &TailFile, database: &Database) -> io::Result<bool> {
        while self.oldest_is_void() {
            for (_, cut) in self.cuts.iter_mut().take_while(|(number, _)| *number == self.number) {
                let Write::Remove { indexes } = cut else { continue };
                // What a power cut undoes of it is done again with the whole batch.
                indexes.start = database.remove(indexes.clone(), &mut pieces_max)?;
                if pieces_max == 0 {
                    return Ok(true);
                }
            }
            self.take_oldest(file, database)?;
        }
        Ok(false)
    }

    /// Has the database take the oldest batch, or what still counts of it. False if there is none.
    ///
    /// # Errors
    /// Final.
    pub fn take_oldest(&mut self, file: &TailFile, database: &Database) -> io::Result<bool> {
        let Some(oldest) = self.batches.front() else { return Ok(false) };
        database.take(self.number, &self.writes_of(*oldest, file)?)?;
        self.forget_oldest();
        Ok(true)
    }

    fn forget_oldest(&mut self) {
        let Some(oldest) = self.batches.pop_front() else { return };
        self.bytes -= oldest.bytes();
        let records = self.records_of(oldest).count();
        self.records.drain(..records);
        self.first += records as u64;
        while self.cuts.pop_front_if(|(number, _)| *number == self.number).is_some() {}
        self.marks.retain(|_, (number, ..)| *number > self.number);
        self.number += 1;
    }

    /// Has the database take everything.
    ///
    /// # Errors
    /// Final.
    pub fn take_all(&mut self, file: &TailFile, database: &Database) -> io::Result<()> {
        while self.take_oldest(file, database)? {}
        self.low = 0;
        Ok(())
    }

    /// See [`LogEngine::read`](super::LogEngine::read).
    ///
    /// # Errors
    /// As there.
    pub fn read(
        &self,
        indexes: Range<u64>,
        bytes_max: usize,
        file: &TailFile,
        database: &Database,
    ) -> io::Result<Vec<(u64, Bytes)>> {
        let start = indexes.start.max(self.low);
        let (first, next) = self.next().map_or((u64::MAX, u64::MAX), |next| (self.first, next));
        let mut records = database.read(start..indexes.end.min(first), bytes_max)?;
        let mut bytes: usize = records.iter().map(|(_, record)| record.len()).sum();
        for index in start.max(first)..indexes.end.min(next) {
            if bytes >= bytes_max && !records.is_empty() {
                break;
            }
            let Some(record) = self.record(index) else { break };
            let record = record.read(file)?;
            bytes += record.len();
            records.push((index, record));
        }
        Ok(records)
    }

    /// See [`LogEngine::bounds`](super::LogEngine::bounds).
    ///
    /// # Errors
    /// As there.
    pub fn bounds(&self, database: &Database) -> io::Result<Option<(u64, u64)>> {
        let before = database.bounds(self.low..self.next().map_or(u64::MAX, |_| self.first))?;
        let here = self.next().map(|next| (self.first, next - 1));
        Ok(match (before, here) {
            (Some((first, _)), Some((_, last))) => Some((first, last)),
            (before, here) => before.or(here),
        })
    }

    /// See [`LogEngine::mark`](super::LogEngine::mark).
    ///
    /// # Errors
    /// As there.
    pub fn mark(&self, mark: Mark, file: &TailFile, database: &Database) -> io::Result<Option<Bytes>> {
        match self.marks.get(&mark) {
            Some((_, value)) => value.read(file).map(Some),
            None => database.mark(mark),
        }
    }
}
