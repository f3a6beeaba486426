//! Rule 5 of the [database](super::sled): counts what sled may have written since the last sync.
//!
//! sled writes far more than it is given. Eight appended chunks split a leaf, which rewrites 17
//! chunks and an index node. Each split also lets sled's cleaner move two older leaves, of up to
//! nine chunks each. That is 35 chunks for eight changes, and removals cost no more.
//!
//! So a change counts as its own bytes, five times the log's largest chunk, and a share of the
//! index nodes. The budget is half a segment. The other half covers a split that was paid for
//! before the last sync, and the padding at a segment's end. Together they stay within one
//! segment's length, and so touch at most two segments.

use std::collections::VecDeque;

/// The average number of chunks that sled may rewrite for one change.
const CHUNKS_REWRITTEN: usize = 5;
/// The average bytes of index nodes, keys and headers that sled may write for one change.
const OVERHEAD_BYTES: usize = 1024;

/// The bytes that may still be written before the next sync.
pub struct Budget {
    bytes_max: usize,
    spent: usize,
    /// The candidates for the log's largest chunk, as `(index, bytes)`. Each is larger than all
    /// later ones, so the first is the current maximum.
    largest: VecDeque<(u64, usize)>,
}

impl Budget {
    /// Creates the budget of a database with segments of this size.
    pub fn new(segment_bytes: usize) -> Self {
        Self { bytes_max: segment_bytes / 2, spent: 0, largest: VecDeque::new() }
    }

    /// Records that the log holds a chunk of this size, until the record at `index` is purged.
    pub fn stored(&mut self, mut index: u64, bytes: usize) {
        while let Some((smaller, _)) = self.largest.pop_back_if(|(_, size)| *size <= bytes) {
            index = index.max(smaller);
        }
        self.largest.push_back((index, bytes));
    }

    /// Records that the log holds no record before `first`.
    pub fn purged(&mut self, first: u64) {
        while self.largest.pop_front_if(|(index, _)| *index < first).is_some() {}
    }

    /// Charges a change of `bytes` to the budget. Returns false if the caller must sync first; the
    /// change is then charged to a fresh budget.
    pub fn spend(&mut self, bytes: usize) -> bool {
        let largest = self.largest.front().map_or(0, |(_, size)| *size);
        let cost = bytes + CHUNKS_REWRITTEN * largest + OVERHEAD_BYTES;
        let fits = self.spent + cost <= self.bytes_max;
        self.spent = if fits { self.spent + cost } else { cost };
        fits
    }

    /// Starts the count again, after a sync.
    pub fn refill(&mut self) {
        self.spent = 0;
    }
}

#[cfg(all(test, not(madsim)))]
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
