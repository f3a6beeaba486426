//! Implements rule 5 of the [database](super::sled), by estimating how many bytes sled may have
//! written since the last sync.
//!
//! sled writes far more bytes than it is given. Appending eight chunks splits a leaf of sled's
//! tree, which rewrites 17 chunks and an index node. Each split also lets sled's cleaner move two
//! older leaves, of up to nine chunks each. So eight changes may rewrite 35 chunks. Removals cost
//! no more than appends.
//!
//! Each change is therefore charged its own bytes, plus five times the size of the log's largest
//! chunk, plus a share of the index nodes. The budget is half a segment. The other half is a margin
//! for the padding at a segment's end, and for a split whose changes were charged before the last
//! sync. So the writes between two syncs total at most one segment's length, and touch at most two
//! segments.
//!
//! After one large record, that estimate is far too high for small ones, and a slow disk can't
//! afford the extra syncs. So the bytes that sled has really written [replace](Budget::correct) the
//! estimate whenever it runs out. The margin then covers a split that was charged before that.

use std::collections::VecDeque;

/// The average number of chunks that sled may rewrite for one change.
const CHUNKS_REWRITTEN: usize = 5;
/// The average bytes of index nodes, keys and headers that sled may write for one change.
const OVERHEAD_BYTES: usize = 1024;

/// The bytes that may still be written before the next sync.
pub struct Budget {
    bytes_max: usize,
    spent: usize,
    /// The chunks that are, or may after a purge become, the log's largest chunk, as
    /// `(index, bytes)`. The sizes are in descending order, so the first is the current maximum.
    largest: VecDeque<(u64, usize)>,
}

impl Budget {
    /// Creates the budget for a database with segments of this size.
    pub fn new(segment_bytes: usize) -> Self {
        Self { bytes_max: segment_bytes / 2, spent: 0, largest: VecDeque::new() }
    }

    /// Notes that the log holds a chunk of this size until the record at `index` is purged.
    pub fn stored(&mut self, mut index: u64, bytes: usize) {
        while let Some((smaller, _)) = self.largest.pop_back_if(|(_, size)| *size <= bytes) {
            index = index.max(smaller);
        }
        self.largest.push_back((index, bytes));
    }

    /// Notes that the records before index `first` have been purged.
    pub fn purged(&mut self, first: u64) {
        while self.largest.pop_front_if(|(index, _)| *index < first).is_some() {}
    }

    /// Charges a change of `bytes` to the budget. Returns false if the caller must sync before
    /// making the change. In that case the budget is reset, and the change is charged to the new
    /// budget.
    pub fn spend(&mut self, bytes: usize) -> bool {
        let fits = self.covers(bytes);
        self.spent = self.cost(bytes) + if fits { self.spent } else { 0 };
        fits
    }

    /// Whether a change of `bytes` fits before the next sync.
    pub fn covers(&self, bytes: usize) -> bool {
        self.spent + self.cost(bytes) <= self.bytes_max
    }

    /// Replaces the estimate by the bytes that sled has written since the last sync.
    pub fn correct(&mut self, written: usize) {
        self.spent = written;
    }

    fn cost(&self, bytes: usize) -> usize {
        let largest = self.largest.front().map_or(0, |(_, size)| *size);
        bytes + CHUNKS_REWRITTEN * largest + OVERHEAD_BYTES
    }

    /// Resets the budget after a sync.
    pub fn refill(&mut self) {
        self.spent = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_chunk_makes_every_change_costly_until_it_is_purged() {
        let changes = |budget: &mut Budget| {
            budget.refill();
            (0..).take_while(|_| budget.spend(0)).count()
        };
        let mut budget = Budget::new(2 << 20);
        for (index, bytes) in [(1, 100), (2, 4096), (3, 200), (4, 100)] {
            budget.stored(index, bytes);
        }
        for (first, expected) in [(2, 48), (3, 518), (4, 688), (5, 1024)] {
            budget.purged(first);
            assert_eq!(changes(&mut budget), expected, "from index {first}");
        }
    }
}
