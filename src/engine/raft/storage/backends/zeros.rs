//! Keeps written zeros ahead of the [database](super::sled) while its file grows.
//!
//! A write that lengthens a file makes the next sync store the file's size and new blocks too. A
//! write over zeros needs only its data. sled's recovery stops at zeros as at the file's end.
//!
//! This saves 20 % of a lone put's median latency on ext4 with a journal, and nothing without one.

use std::{fs::File, os::unix::fs::FileExt};

const AHEAD_BYTES: u64 = 256 << 10;
/// Larger writes would get larger pages in the kernel's cache, and each small sync would then
/// write a whole one.
const PIECE: [u8; 16 << 10] = [0; 16 << 10];
/// For a larger batch, writing its bytes twice costs more than the file's size does.
const BATCH_BYTES_MAX: u64 = 32 << 10;

#[derive(Default)]
pub struct Zeros {
    /// The position in sled's internal log at which half of the zeros are used up.
    due: u64,
}

impl Zeros {
    /// Call this after sled has flushed a batch that began at `position`, and before it writes
    /// again. Writes only beyond the file's end, and within its last segment.
    pub fn write_ahead(&mut self, file: &File, position: u64, batch_bytes: u64, segment_bytes: u64) {
        let position = position + batch_bytes;
        if position < self.due || batch_bytes > BATCH_BYTES_MAX {
            return;
        }
        self.due = (position + AHEAD_BYTES / 2).min((position + 1).next_multiple_of(segment_bytes));
        let Ok(length) = file.metadata().map(|file| file.len()) else { return };
        // sled fills each segment that it leaves, so only the one in use can be short.
        let filled = length % segment_bytes;
        let tip = position % segment_bytes;
        // Zeros would hide that another program has shortened the file.
        if filled == 0 || filled < tip {
            return;
        }
        let end = length - filled + (tip + AHEAD_BYTES).min(segment_bytes);
        for offset in (length..end).step_by(PIECE.len()) {
            // On a full disk, sled's own next write reports that.
            if file.write_all_at(&PIECE[..PIECE.len().min((end - offset) as usize)], offset).is_err() {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEGMENT: u64 = 1 << 20;

    /// Returns the zeros that a file of `length` bytes gets after a batch that ends at `end`.
    fn added(zeros: &mut Zeros, length: u64, end: u64, batch_bytes: u64) -> u64 {
        let file = tempfile::tempfile().unwrap();
        file.write_all_at(&[1], length - 1).unwrap();
        zeros.write_ahead(&file, end - batch_bytes, batch_bytes, SEGMENT);
        let mut last = [0];
        file.read_exact_at(&mut last, length - 1).unwrap();
        assert_eq!(last, [1], "sled's data is overwritten");
        file.metadata().unwrap().len() - length
    }

    #[test]
    fn zeros_follow_a_small_batch_within_the_last_segment() {
        let first = |length, end, batch_bytes| added(&mut Zeros::default(), length, end, batch_bytes);
        assert_eq!(first(50_000, 50_000, BATCH_BYTES_MAX), AHEAD_BYTES);
        assert_eq!(first(50_000, 50_000, BATCH_BYTES_MAX + 1), 0);
        assert_eq!(first(2 * SEGMENT + 300, 7 * SEGMENT + 100, 10), AHEAD_BYTES - 200);
        assert_eq!(first(SEGMENT - 100, SEGMENT - 100, 10), 100);
        assert_eq!(first(SEGMENT, SEGMENT, 10), 0, "the next segment hasn't begun");
        assert_eq!(first(99, 100, 10), 0, "another program has shortened the file");
    }

    #[test]
    fn zeros_are_due_again_halfway_and_in_the_next_segment() {
        let half = AHEAD_BYTES / 2;
        for (end, due) in [(100, 100 + half), (SEGMENT - 1, SEGMENT), (SEGMENT, SEGMENT + half)] {
            let mut zeros = Zeros::default();
            added(&mut zeros, end, end, 10);
            assert_eq!(added(&mut zeros, due - 1, due - 1, 10), 0, "{end}");
            assert_ne!(added(&mut zeros, due + 1, due, 10), 0, "{end}");
        }
    }
}
