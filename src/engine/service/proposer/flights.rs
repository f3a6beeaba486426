//! Tracks the batches that one lane has sent under one leadership, and says when the next may go.

use std::collections::VecDeque;

use tokio::time::Instant;

use super::{group::Size, queueing::cost};
use crate::limits::{pace::Pace, patience::BACK_OFF};

/// A lane sends no further batch while it has this much in flight. That bounds the leader's memory,
/// and the writes that a renewal may find ahead of it in the log.
pub const WINDOW: Size = Size { requests: 1024, bytes: 4 << 20, keys: cost::KEYS_IN_FLIGHT };

/// One batch that has been sent.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct Flight {
    pub(super) sent: Instant,
    pub(super) size: Size,
}

/// The moment at which the next batch may go.
pub(super) enum Departure {
    Now,
    At(Instant),
    /// Only an answer, or a fuller queue, lets it go.
    Later,
}

#[derive(Default)]
pub(super) struct Flights {
    pace: Pace,
    /// Oldest first.
    unanswered: VecDeque<Flight>,
    /// The sum of the unanswered batches.
    size: Size,
    /// The end of the pause after a failed or a costly batch.
    resume_at: Option<Instant>,
}

impl Flights {
    /// `is_full` says that the queue fills an entry. No batch goes before `not_before`.
    pub(super) fn departure(&self, now: Instant, is_full: bool, not_before: Option<Instant>) -> Departure {
        // Writes to a leader that has fallen silent may end with an unknown outcome. In the queue
        // they can surely go to the next leader.
        let is_silent = self.unanswered.front().is_some_and(|oldest| self.pace.is_overdue(now - oldest.sent));
        if self.size.fills(WINDOW) || (is_silent && !is_full) {
            return Departure::Later;
        }
        let paced = self.pace.next_at(self.unanswered.len(), now).filter(|_| !is_full);
        let paused = self.resume_at.filter(|resume_at| *resume_at > now);
        paced.max(paused).max(not_before).map_or(Departure::Now, Departure::At)
    }

    pub(super) fn sent(&mut self, flight: Flight) {
        self.pace.sent(flight.sent);
        self.unanswered.push_back(flight);
        self.size = self.size + flight.size;
    }

    pub(super) fn ended(&mut self, flight: Flight, is_applied: bool) {
        let place = self.unanswered.iter().position(|other| *other == flight);
        debug_assert!(place.is_some(), "each batch ends once");
        place.and_then(|place| self.unanswered.remove(place));
        self.size = self.size - flight.size;
        let took = flight.sent.elapsed();
        let pause = if is_applied {
            self.pace.answered(flight.size.requests, took);
            cost::rest_after(flight.size.keys, took)
        } else {
            Some(BACK_OFF)
        };
        if let Some(pause) = pause {
            self.resume_at = Some(Instant::now() + pause);
        }
    }
}
