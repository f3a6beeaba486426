//! Counts the replies that all sessions keep for retries, and finds those that keep the most.
//!
//! Invariant: each session whose replies exceed [`RETRY_REPLY_BYTES_SMALL`] is listed once, under
//! the power of two of their size. A size rarely leaves its power of two, so most writes change
//! only the total.

use imbl::OrdSet;

use crate::command::SessionId;
use crate::limits::{KEPT_REPLIES_BYTES_MAX, RETRY_REPLY_BYTES_SMALL};

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct KeptReplies {
    bytes: usize,
    by_size: OrdSet<(u32, SessionId)>,
}

impl KeptReplies {
    /// Notes that a session's replies have gone from one size to another.
    pub fn resize(&mut self, id: SessionId, before: usize, after: usize) {
        self.bytes = self.bytes + after - before;
        let place = |bytes: usize| (bytes > RETRY_REPLY_BYTES_SMALL).then(|| (bytes.ilog2(), id));
        if place(before) != place(after) {
            if let Some(former) = place(before) {
                self.by_size.remove(&former);
            }
            self.by_size.extend(place(after));
        }
    }

    /// Returns the session that must evict a reply, if the replies are over their limit.
    pub fn must_evict(&self) -> Option<SessionId> {
        self.by_size.get_max().filter(|_| self.bytes > KEPT_REPLIES_BYTES_MAX).map(|(_, id)| *id)
    }

    /// The bytes that the limit covers. They are a fixed part of a member's memory.
    pub fn bytes_within_limit(&self) -> u64 {
        self.bytes.min(KEPT_REPLIES_BYTES_MAX) as u64
    }
}
