//! Counts the room that is left in an answer.

use crate::limits::{RANGE_BYTES_MAX, REPLY_BYTES_MAX, REPLY_ENTRY_BYTES};
use crate::refusal::Refusal;

/// The bytes that may still be added to an answer. The initial budget of a range read is large
/// enough for any single entry.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Budget {
    /// For keys and values.
    pub bytes: usize,
    /// For the same, and [`REPLY_ENTRY_BYTES`] for each entry. Only a transaction has this limit.
    pub reply_bytes: usize,
}

impl Budget {
    pub fn of(bytes: usize) -> Self {
        Self { bytes, reply_bytes: usize::MAX }
    }

    /// A budget without a limit.
    pub(super) fn unbounded() -> Self {
        Self::of(usize::MAX)
    }

    pub(super) fn is_bounded(self) -> bool {
        self.bytes != usize::MAX
    }

    /// Whether there is room for entries whose keys and values take `bytes` together.
    pub fn holds(self, entries: usize, bytes: usize) -> bool {
        bytes <= self.bytes && bytes + entries * REPLY_ENTRY_BYTES <= self.reply_bytes
    }

    /// Takes the room for one entry.
    pub(super) fn spend(&mut self, bytes: usize) {
        self.bytes = self.bytes.saturating_sub(bytes);
        self.reply_bytes = self.reply_bytes.saturating_sub(bytes + REPLY_ENTRY_BYTES);
    }

    /// Returns the refusal of an entry that didn't fit. It names the limit with less room.
    pub(super) fn refusal(self) -> Refusal {
        let (what, limit) = match self.reply_bytes < self.bytes + REPLY_ENTRY_BYTES {
            true => ("reply bytes", REPLY_BYTES_MAX as u64),
            false => ("range bytes", RANGE_BYTES_MAX as u64),
        };
        Refusal::LimitExceeded { what: what.to_owned(), limit, actual: limit + 1 }
    }
}
