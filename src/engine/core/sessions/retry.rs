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

use std::sync::Arc;

use imbl::OrdMap;

use crate::keyspace::version::KeyVersion;
use crate::limits::{RETRY_REPLIES_MAX, RETRY_REPLY_BYTES_SMALL};
use crate::outcome::{ClaimView, OpReply, Reply};
use crate::refusal::Refusal;

/// The fixed overhead in bytes that is counted for a reply and for each item in it, in addition to
/// keys and values.
const PART_BYTES: usize = 128;

/// The overhead per reply in [`Retries::memory`].
const REPLY_BYTES: usize = 320;

/// One session's retry table.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Retries {
    /// The highest sequence number used, 0 for none.
    pub highest: u64,
    replies: OrdMap<u64, FirstReply>,
    /// The total size of the replies.
    bytes: usize,
}

/// The reply to a request's first attempt, kept for retries.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct FirstReply {
    /// The command's hash, to detect a different request that reuses the sequence number.
    pub command: u64,
    pub result: Arc<Result<Reply, Refusal>>,
}

impl FirstReply {
    /// Returns the reply's size. A refusal counts as 0, because it is small and evicting it would
    /// save nothing.
    fn bytes(&self) -> usize {
        self.result.as_ref().as_ref().map_or(0, reply_bytes)
    }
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
        match self.replies.get(&sequence) {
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
        self.highest = self.highest.max(sequence);
        self.insert(sequence, first);
        let oldest = self.oldest().max(keeps_from);
        while let Some((gone, _)) = self.replies.get_min().filter(|(sequence, _)| *sequence < oldest) {
            let gone = *gone;
            self.remove(gone);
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
        if self.replies.contains_key(&sequence) {
            return Err(format!("sequence {sequence} is remembered twice"));
        }
        self.insert(sequence, first);
        self.evict(sequence, bytes_max);
        Ok(())
    }

    /// Approximate memory use, in bytes.
    pub fn memory(&self) -> u64 {
        (self.replies.len() * REPLY_BYTES + self.bytes) as u64
    }

    /// Checks the module's invariants.
    ///
    /// # Errors
    /// A description of the broken invariant.
    pub fn verify(&self, bytes_max: usize) -> Result<(), String> {
        let bytes: usize = self.replies.values().map(FirstReply::bytes).sum();
        if bytes != self.bytes || bytes > bytes_max {
            return Err(format!("replies have {bytes} bytes, counted as {}, of {bytes_max}", self.bytes));
        }
        let known = |sequence: &u64| (self.oldest()..=self.highest).contains(sequence);
        match self.replies.keys().find(|sequence| !known(sequence)) {
            Some(sequence) => Err(format!("sequence {sequence} is remembered, and the highest is {}", self.highest)),
            None => Ok(()),
        }
    }

    fn insert(&mut self, sequence: u64, first: FirstReply) {
        self.bytes += first.bytes();
        if let Some(before) = self.replies.insert(sequence, first) {
            self.bytes -= before.bytes();
        }
    }

    fn remove(&mut self, sequence: u64) {
        if let Some(gone) = self.replies.remove(&sequence) {
            self.bytes -= gone.bytes();
        }
    }

    /// Evicts replies until the table fits in `bytes_max`. If the newest reply alone is too large,
    /// evicts that reply. Otherwise evicts large replies, oldest first.
    fn evict(&mut self, newest: u64, bytes_max: usize) {
        if self.bytes <= bytes_max {
            return;
        }
        if self.replies.get(&newest).is_some_and(|first| first.bytes() > bytes_max) {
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
        let Some(FirstReply { command, result }) = self.replies.get(&sequence).cloned() else { return };
        if let Ok(reply) = result.as_ref() {
            let result = Arc::new(Err(not_kept(reply)));
            self.insert(sequence, FirstReply { command, result });
        }
    }

    fn oldest(&self) -> u64 {
        self.highest.saturating_sub(RETRY_REPLIES_MAX as u64 - 1).max(1)
    }
}

/// Returns the refusal that replaces an evicted reply.
fn not_kept(reply: &Reply) -> Refusal {
    let (revision, succeeded) = match reply {
        Reply::Txn(reply) => (reply.revision, reply.succeeded),
        Reply::Tree(reply) => (reply.revision, reply.results.is_ok()),
        Reply::Claimed(view) => (view.mod_revision, true),
        _ => (0, true),
    };
    Refusal::ReplyNotKept { revision, succeeded }
}

/// Returns the size that a reply counts towards the table's limit. The size must be the same on
/// every machine, so it doesn't depend on memory layout.
fn reply_bytes(reply: &Reply) -> usize {
    PART_BYTES
        + match reply {
            Reply::Txn(reply) => reply.results.iter().map(op_bytes).sum(),
            Reply::Tree(reply) => reply.results.iter().flatten().map(|done| PART_BYTES + done.path.len()).sum(),
            Reply::SessionsRenewed(ttls) => ttls.len() * 16,
            Reply::Claimed(view) | Reply::Released(view) => claim_bytes(view),
            Reply::Compacted
            | Reply::SessionOpened { .. }
            | Reply::SessionAttached { .. }
            | Reply::SessionClosed { .. }
            | Reply::Done
            | Reply::PermitsSet
            | Reply::Proclaimed
            | Reply::RevisionAdvanced { .. }
            | Reply::AccessChanged { .. }
            | Reply::LevelRaised { .. } => 0,
        }
}

fn op_bytes(reply: &OpReply) -> usize {
    PART_BYTES
        + match reply {
            OpReply::Put { key, prev } => key.len() + prev.as_ref().map_or(0, key_bytes),
            OpReply::Delete { prev, .. } => prev.iter().map(key_bytes).sum(),
            OpReply::Range(answer) => answer.keys.iter().map(key_bytes).sum(),
            OpReply::Txn(reply) => reply.results.iter().map(op_bytes).sum(),
        }
}

fn key_bytes(view: &KeyVersion) -> usize {
    PART_BYTES + view.key.len() + view.value.len()
}

fn claim_bytes(view: &ClaimView) -> usize {
    PART_BYTES + view.key.len() + view.value.len() + view.session_owner.len()
}
