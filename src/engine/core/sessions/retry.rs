//! A session's retry table, which stores the replies to the session's latest writes. A retry gets
//! the stored reply, and changes nothing.
//!
//! Invariants:
//!
//! - The table covers a window of [`RETRY_REPLIES_MAX`] sequence numbers, which ends at the highest
//!   number used. Older numbers are refused, so no request is ever applied twice.
//! - If a number in the window has no reply, that number was never used. Attached sessions are an
//!   exception, since they may keep only the replies from their latest log entry. They never skip a
//!   number, so every number up to the highest has been used.
//! - The total size of the replies stays within the level's limit; see
//!   [`crate::limits::RETRY_BYTES_MAX`]. An evicted reply is replaced with
//!   [`Refusal::ReplyNotKept`]. Its sequence number stays in the table, so that a retry doesn't
//!   apply the request again.

use std::collections::VecDeque;

use super::first_reply::FirstReply;
use crate::limits::{RETRY_REPLIES_MAX, RETRY_REPLY_BYTES_SMALL};
use crate::refusal::Refusal;

/// One session's retry table.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Retries {
    /// The highest sequence number used, 0 for none.
    pub highest: u64,
    /// In sequence order. Most numbers arrive in that order, so a write touches only the two ends.
    replies: VecDeque<(u64, FirstReply)>,
    /// The total size of the replies.
    bytes: usize,
    /// The total [overhead](FirstReply::overhead) of the replies.
    overhead: usize,
}

impl Retries {
    /// Creates an empty table, for restoring a snapshot.
    pub fn up_to(highest: u64) -> Self {
        Self { highest, ..Self::default() }
    }

    /// Returns the original reply, if this request is a retry.
    ///
    /// # Errors
    /// [`Refusal::SequenceReused`] or [`Refusal::SequenceTooOld`]. [`Refusal::InvalidArgument`] if
    /// `sequence` is 0.
    pub fn recall(&self, sequence: u64, command: u64) -> Result<Option<&FirstReply>, Refusal> {
        if sequence == 0 {
            return Err(Refusal::InvalidArgument("sequence numbers begin at 1".to_owned()));
        }
        match self.place(sequence).ok().map(|place| &self.replies[place].1) {
            Some(first) if first.command == command => Ok(Some(first)),
            Some(_) => Err(Refusal::SequenceReused { sequence }),
            None if sequence < self.oldest() => Err(Refusal::SequenceTooOld { sequence, oldest: self.oldest() }),
            None => Ok(None),
        }
    }

    /// Stores a reply. Drops the replies whose sequence numbers are below the window or below
    /// `keeps_from`, and evicts large replies to stay within `bytes_max`.
    pub fn remember(&mut self, sequence: u64, first: FirstReply, keeps_from: u64, bytes_max: usize) {
        debug_assert!(sequence >= self.oldest() && sequence > 0, "recall would have refused it");
        debug_assert!(sequence >= keeps_from, "the newest reply stays");
        self.highest = self.highest.max(sequence);
        // Drop first, so that a full table doesn't grow.
        let oldest = self.oldest().max(keeps_from);
        while let Some((_, gone)) = self.replies.pop_front_if(|(sequence, _)| *sequence < oldest) {
            self.discount(&gone);
        }
        self.insert(sequence, first);
        if self.replies.capacity() > 4 * self.replies.len() {
            self.replies.shrink_to(4.max(2 * self.replies.len()));
        }
        self.evict(sequence, bytes_max);
    }

    /// Returns the replies in sequence order.
    pub fn iter(&self) -> impl Iterator<Item = (u64, &FirstReply)> + Send + '_ {
        self.replies.iter().map(|(sequence, first)| (*sequence, first))
    }

    /// Restores a reply from a snapshot. Snapshots from older releases may exceed the size limit,
    /// so this function also evicts replies.
    ///
    /// # Errors
    /// If the sequence number is outside the window, or repeated.
    pub fn restore(&mut self, sequence: u64, first: FirstReply, bytes_max: usize) -> Result<(), String> {
        if sequence == 0 || sequence < self.oldest() || sequence > self.highest {
            return Err(format!("sequence {sequence} is outside the retry window that ends at {}", self.highest));
        }
        if self.place(sequence).is_ok() {
            return Err(format!("sequence {sequence} is remembered twice"));
        }
        self.insert(sequence, first);
        self.evict(sequence, bytes_max);
        Ok(())
    }

    /// Approximate memory use, in bytes.
    pub fn memory(&self) -> u64 {
        (self.overhead + self.bytes) as u64
    }

    /// The total size of the replies, which eviction can free.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Evicts the oldest reply that has a size.
    pub fn evict_oldest(&mut self) {
        let oldest = self.iter().find(|(_, first)| first.bytes() > 0).map(|(sequence, _)| sequence);
        self.give_up(oldest.expect("only a table with replies is asked to evict one"));
    }

    /// Checks the module's invariants.
    ///
    /// # Errors
    /// A description of the broken invariant.
    pub fn verify(&self, bytes_max: usize) -> Result<(), String> {
        let bytes: usize = self.iter().map(|(_, first)| first.bytes()).sum();
        if bytes != self.bytes || bytes > bytes_max {
            return Err(format!("replies have {bytes} bytes, counted as {}, of {bytes_max}", self.bytes));
        }
        if self.overhead != self.iter().map(|(_, first)| first.overhead()).sum::<usize>() {
            return Err(format!("the replies' overhead is miscounted as {}", self.overhead));
        }
        let known = |sequence: &u64| (self.oldest()..=self.highest).contains(sequence);
        match self.iter().map(|(sequence, _)| sequence).find(|sequence| !known(sequence)) {
            Some(sequence) => Err(format!("sequence {sequence} is remembered, and the highest is {}", self.highest)),
            None => Ok(()),
        }
    }

    /// Returns the place of this number's reply, or else the place where it belongs.
    fn place(&self, sequence: u64) -> Result<usize, usize> {
        if self.replies.back().is_none_or(|(last, _)| *last < sequence) {
            return Err(self.replies.len());
        }
        self.replies.binary_search_by_key(&sequence, |(sequence, _)| *sequence)
    }

    fn insert(&mut self, sequence: u64, first: FirstReply) {
        self.bytes += first.bytes();
        self.overhead += first.overhead();
        match self.place(sequence) {
            Ok(place) => {
                let replaced = std::mem::replace(&mut self.replies[place].1, first);
                self.discount(&replaced);
            }
            Err(place) => self.replies.insert(place, (sequence, first)),
        }
    }

    fn discount(&mut self, gone: &FirstReply) {
        self.bytes -= gone.bytes();
        self.overhead -= gone.overhead();
    }

    /// Evicts replies until the table fits in `bytes_max`. If the newest reply alone is too large,
    /// evicts that reply. Otherwise evicts large replies, oldest first.
    fn evict(&mut self, newest: u64, bytes_max: usize) {
        if self.bytes <= bytes_max {
            return;
        }
        if self.place(newest).is_ok_and(|place| self.replies[place].1.bytes() > bytes_max) {
            self.give_up(newest);
        }
        let large = self.iter().filter(|(_, first)| first.bytes() > RETRY_REPLY_BYTES_SMALL);
        let mut large: Vec<u64> = large.map(|(sequence, _)| sequence).collect();
        // Sort the reply that was just stored to the end, so that it is evicted last. Its request
        // is the most likely to be retried.
        large.sort_by_key(|sequence| (*sequence == newest, *sequence));
        for sequence in large {
            if self.bytes <= bytes_max {
                return;
            }
            self.give_up(sequence);
        }
    }

    fn give_up(&mut self, sequence: u64) {
        let Ok(place) = self.place(sequence) else { return };
        let first = &mut self.replies[place].1;
        self.bytes -= first.bytes();
        first.give_up();
    }

    fn oldest(&self) -> u64 {
        self.highest.saturating_sub(RETRY_REPLIES_MAX as u64 - 1).max(1)
    }
}
