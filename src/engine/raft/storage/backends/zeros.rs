//! Keeps written zeros ahead of the [database](super::sled) while its file grows.
//!
//! A write that lengthens a file makes the next sync store the file's size and new blocks too. A
//! write over zeros needs only its data. sled's recovery stops at zeros as at the file's end.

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
