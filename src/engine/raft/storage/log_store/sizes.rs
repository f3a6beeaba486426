//! Tracks the log's cumulative size, to find out how many of the newest entries fit in a given
//! number of bytes. To save memory, consecutive entries are grouped into *steps*, and only one
//! total is stored per step.

use std::collections::VecDeque;

/// The minimum total size of the entries in one step, in bytes. A log of one gigabyte has about 16
/// 000 steps.
const STEP_BYTES: u64 = 64 << 10;

/// Running totals of the entries' sizes. Only the difference between two totals is meaningful,
/// because the totals may include entries that have since been purged.
#[derive(Debug, Default)]
pub struct Sizes {
    /// For each step, the index of its last entry and the running total up to that entry.
    steps: VecDeque<(u64, u64)>,
    /// The running total up to the log's last entry.
    total: u64,
}

impl Sizes {
    /// Counts the next entry.
    pub fn add(&mut self, index: u64, bytes: u64) {
        self.total += bytes;
        if self.total - self.steps.back().map_or(0, |(_, total)| *total) >= STEP_BYTES {
            self.steps.push_back((index, self.total));
        }
    }

    /// Stops counting the entry at `from` and all later entries. The earlier entries in the same
    /// step as `from` are no longer counted either.
    pub fn truncate(&mut self, from: u64) {
        while self.steps.pop_back_if(|(index, _)| *index >= from).is_some() {}
        self.total = self.steps.back().map_or(0, |(_, total)| *total);
    }

    /// Removes the steps that a purge up to `upto` has made unnecessary.
    pub fn purge(&mut self, upto: u64) {
        while self.steps.get(1).is_some_and(|(index, _)| *index <= upto) {
            self.steps.pop_front();
        }
    }

    /// Returns the size of the entries after `index`, accurate to one step.
    pub fn after(&self, index: u64) -> u64 {
        let upto = self.steps.partition_point(|(last, _)| *last <= index);
        self.total - upto.checked_sub(1).and_then(|step| self.steps.get(step)).map_or(0, |(_, total)| *total)
    }

    /// Returns the lowest index such that the entries after it, up to `last`, fit into `bytes`. The
    /// result is accurate to one step. Returns `None` if all entries fit.
    pub fn before(&self, last: u64, bytes: u64) -> Option<u64> {
        let upto = self.steps.partition_point(|(index, _)| *index <= last);
        let (_, total) = self.steps.get(upto.checked_sub(1)?)?;
        let least = total.checked_sub(bytes).filter(|least| *least > 0)?;
        let from = self.steps.partition_point(|(_, total)| *total < least);
        self.steps.get(from).map(|(index, _)| *index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_limit_keeps_the_newest_entries() {
        let mut sizes = Sizes::default();
        (1..=10).for_each(|index| sizes.add(index, STEP_BYTES));
        assert_eq!(sizes.before(10, 3 * STEP_BYTES), Some(7), "8, 9 and 10 stay");
        assert_eq!(sizes.before(8, 3 * STEP_BYTES), Some(5));
        assert_eq!(sizes.before(10, 10 * STEP_BYTES), None);
        assert_eq!(sizes.before(10, u64::MAX), None);
        assert_eq!(sizes.before(10, 0), Some(10));
        assert_eq!([0, 7, 10].map(|index| sizes.after(index) / STEP_BYTES), [10, 3, 0]);
        sizes.purge(4);
        assert_eq!(sizes.before(10, 3 * STEP_BYTES), Some(7));
        sizes.truncate(9);
        sizes.add(9, 2 * STEP_BYTES);
        assert_eq!(sizes.before(9, 3 * STEP_BYTES), Some(7));
    }

    #[test]
    fn small_entries_count_together() {
        let mut sizes = Sizes::default();
        let small = STEP_BYTES / 100;
        (1..=10_000).for_each(|index| sizes.add(index, small));
        let before = sizes.before(10_000, 1000 * small).unwrap();
        assert!((8900..=9100).contains(&before), "{before}");
    }
}
