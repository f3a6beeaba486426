//! The queries that read the state. Each query is a type with its own answer type, so that one
//! method, [`crate::State::read`], can return a typed answer for every query.

use std::sync::Arc;

use bytes::Bytes;

use crate::author::Author;
use crate::command::{Request, Revision, SessionId, SessionKind, Span, Token, Txn};
use crate::keyspace::version::KeyVersion;
use crate::outcome::{Change, ClaimView};
use crate::refusal::Refusal;
use crate::state::State;

pub use crate::keyspace::selection::{Filter, Range, Select, Sort};
pub use crate::outcome::RangeAnswer;
pub use crate::state::Query;

/// Runs two queries against the same state.
impl<A: Query, B: Query> Query for (A, B) {
    type Answer = (A::Answer, B::Answer);

    fn answer(&self, state: &State) -> Result<Self::Answer, Refusal> {
        Ok((self.0.answer(state)?, self.1.answer(state)?))
    }
}

impl Range {
    /// Creates a range read with the defaults: it reads keys with their values at the newest
    /// revision, in key order, and returns as many as fit in one answer.
    pub fn new(select: Select) -> Self {
        let limit = crate::limits::RANGE_ENTRIES_MAX;
        Self {
            select,
            limit,
            keys_only: false,
            count_only: false,
            revision: 0,
            descending: false,
            sort: Sort::Key,
            filter: Filter::default(),
            whole: false,
        }
    }
}

/// Like [`Range`], but limited only by the number of entries, not by their size in bytes. The
/// caller must make sure that the answer doesn't get too large.
#[derive(Clone, Debug)]
pub struct WholeRange(pub Range);

/// Reads one page of a [`Range`]. The answer's `count` is the page's length, plus one if more
/// entries follow. The rest of the range isn't counted, so its size doesn't affect the cost.
#[derive(Clone, Debug)]
pub struct Page {
    /// The range to read.
    pub range: Range,
    /// Maximum bytes of keys and values in the page. The first entry is returned even if it is
    /// larger. Must not exceed [`crate::limits::RANGE_BYTES_MAX`].
    pub bytes_max: usize,
}

/// Runs a read-only transaction against one state. Each range may specify the revision to read at,
/// but comparisons always use the newest revision. Answer: [`crate::TxnReply`].
#[derive(Clone, Debug)]
pub struct ReadTxn(pub Txn);

/// Checks whether the selection currently has more than `keys` keys, and stops counting as soon as
/// that is known. If the selection is a path's children, deeper descendants count too.
#[derive(Clone, Debug)]
pub struct LargerThan {
    /// The keys to count.
    pub select: Select,
    /// The number of keys that the selection must exceed.
    pub keys: usize,
}

/// Reads the versions of one key, newest first, up to [`crate::limits::RANGE_BYTES_MAX`] bytes.
/// Answer: [`HistoryAnswer`].
#[derive(Clone, Debug)]
pub struct KeyHistory {
    /// The key.
    pub key: Bytes,
    /// Maximum number of versions.
    pub limit: usize,
}

/// The answer to a [`KeyHistory`] query.
#[derive(Clone, Debug, Default)]
pub struct HistoryAnswer {
    /// The versions, newest first, tombstones included.
    pub versions: Vec<KeyVersion>,
    /// The author of each version, at the same index; `None` if it is unknown.
    pub authors: Vec<Option<Author>>,
    /// Whether more versions exist than were returned.
    pub more: bool,
}

/// Reads a key's expiry time by the state's clock, in milliseconds. Answer: `Option<u64>`.
#[derive(Clone, Debug)]
pub struct EndOf(pub Bytes);

/// Reads one session. Refused with [`Refusal::SessionUnknown`] if it doesn't exist.
#[derive(Clone, Copy, Debug)]
pub struct Session(pub SessionId);

/// Lists the sessions with ids above `after`, in order.
#[derive(Clone, Copy, Debug)]
pub struct Sessions {
    /// The last id of the previous page; 0 for the first page.
    pub after: u64,
    /// Maximum number of sessions.
    pub limit: usize,
}

/// A session, as readers see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionView {
    /// The session's id.
    pub id: SessionId,
    /// A description of the client, for display.
    pub owner: String,
    /// The session's TTL.
    pub ttl_ms: u64,
    /// The time left until the session expires, by the state's clock.
    pub remaining_ms: u64,
    /// The leader's wall clock when the session was opened.
    pub opened_wall_ms: u64,
    /// The keys bound to the session, in order.
    pub keys: Vec<Bytes>,
    /// The principal that opened the session; empty if anonymous.
    pub principal: String,
    /// The session's kind, which determines which callers may act for it.
    pub kind: SessionKind,
    /// The connection that the session is attached to; 0 if it isn't an attached session.
    pub connection: u64,
}

/// Reads a queue's owners and waiters. Refused with [`Refusal::InvalidName`] or
/// [`Refusal::LimitExceeded`] if the name is invalid.
#[derive(Clone, Debug)]
pub struct Queue {
    /// The queue's name.
    pub name: Bytes,
    /// The answer lists at most this many owners, and at most this many waiters. The owners need a
    /// limit too, because a shared lock can have any number of owners.
    pub limit: usize,
}

/// The answer to a [`Queue`] query. Empty if the name has no claims.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QueueAnswer {
    /// The owners, oldest first, up to the limit.
    pub owners: Vec<ClaimView>,
    /// The waiters in the order in which they will be granted, up to the limit.
    pub waiters: Vec<ClaimView>,
    /// The total number of owners.
    pub owning: u64,
    /// The total number of waiters.
    pub waiting: u64,
    /// The number of permits that was set explicitly for the name. It overrides the number that the
    /// claims specify.
    pub permits: Option<u32>,
}

/// Lists the names that have a queue, in order.
#[derive(Clone, Debug)]
pub struct Queues {
    /// Only names with this prefix.
    pub prefix: Bytes,
    /// The last name of the previous page; empty for the first page.
    pub after: Bytes,
    /// Maximum number of names.
    pub limit: usize,
}

/// One queue in the answer of [`Queues`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueueSummary {
    /// The queue's name.
    pub name: Bytes,
    /// The oldest owner.
    pub owner: ClaimView,
    /// The number of owners.
    pub owners: u64,
    /// The number of waiters.
    pub waiting: u64,
}

/// Checks whether the claim with this token currently owns the lock. Answer: [`OwnerAnswer`]. An
/// invalid name gets the same refusal as in a [`Queue`] query.
#[derive(Clone, Debug)]
pub struct Owner {
    /// Name of the queue.
    pub name: Bytes,
    /// The token.
    pub token: Token,
}

/// The answer to an [`Owner`] query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OwnerAnswer {
    /// Whether the claim with this token owns the lock.
    pub owner: bool,
    /// The highest token among the owners, 0 if there are none.
    pub current: Token,
}

/// Finds a claim by its key. Answer: `Option<ClaimView>`.
#[derive(Clone, Debug)]
pub struct ClaimByKey {
    /// The claim's key; see [`ClaimView::key`].
    pub key: Bytes,
}

/// Lists the calls of the claim with this key. Answer: `Vec<Call>`, empty without such a claim.
#[derive(Clone, Debug)]
pub struct CallsOf(pub Bytes);

/// Reads the changes starting at a given revision, oldest first. The answer never holds only part
/// of a revision. Answer: `Vec<Arc<Change>>`.
#[derive(Clone, Copy, Debug)]
pub struct Changes {
    /// The first revision to return, at least 1. If that revision was compacted, the query is
    /// refused with [`Refusal::RevisionCompacted`]. If `from` is the newest revision plus one, the
    /// answer is empty.
    pub from: Revision,
    /// Stop after the change that takes the total bytes of keys and values past this limit.
    pub bytes_max: usize,
    /// Whether each event includes the key's previous version. Finding that version requires a
    /// search of the key's history, which is the most expensive part of the query.
    pub before: bool,
}

/// The answer to a [`Changes`] query.
pub type ChangesAnswer = Vec<Arc<Change>>;

/// Lists the revisions that changed a key of a span. It visits the span's keys or the versions
/// since `from`, whichever are fewer, and reads no spilled version. Answer: [`RevisionsAnswer`].
#[derive(Clone, Copy, Debug)]
pub struct Revisions<'a> {
    /// The keys.
    pub span: &'a Span,
    /// The first revision to look at. It is checked like [`Changes::from`].
    pub from: Revision,
    /// The search stops after about this many keys and versions.
    pub visits_max: usize,
}

/// The answer to a [`Revisions`] query.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RevisionsAnswer {
    /// The revisions that changed the span, oldest first.
    pub revisions: Vec<Revision>,
    /// The list is complete up to this revision, which is the newest unless the search stopped.
    pub upto: Revision,
}

/// Reads the events of one revision for the keys of a span. Answer: [`Change`].
#[derive(Clone, Copy, Debug)]
pub struct ChangeOf<'a> {
    /// The keys.
    pub span: &'a Span,
    /// The revision. It is checked like [`Changes::from`].
    pub revision: Revision,
    /// See [`Changes::before`].
    pub before: bool,
}

/// Checks whether a read of this key at this revision needs a [spill](crate::keyspace::spill).
/// Answer: `bool`.
#[derive(Clone, Copy, Debug)]
pub struct IsSpilled<'a>(pub &'a [u8], pub Revision);

/// Finds the revision to compact to, so that the history fits in `bytes_max`. Answer:
/// `Option<Revision>`, which is `None` if the history already fits.
#[derive(Clone, Copy, Debug)]
pub struct Excess {
    /// The size that the history may have, measured like [`StatsAnswer::history_bytes`].
    pub bytes_max: u64,
    /// Maximum number of revisions to compact at once. A limit is needed because no other entry can
    /// be applied during a compaction.
    pub revisions_max: usize,
}

/// Estimates the state's memory use, excluding history. The service uses the figure to enforce the
/// memory quota; `apply` never depends on it. Answer: [`MemoryAnswer`].
#[derive(Clone, Copy, Debug)]
pub struct Memory;

/// The answer to a [`Memory`] query, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemoryAnswer {
    /// The memory used by live keys (including claims), by their expiry times, and by the records
    /// of tree nodes.
    pub keys: u64,
    /// The memory of sessions and their retry tables, apart from the replies that
    /// [`KEPT_REPLIES_BYTES_MAX`](crate::limits::KEPT_REPLIES_BYTES_MAX) bounds.
    pub sessions: u64,
    /// The memory of the authors of all versions.
    pub authors: u64,
}

impl MemoryAnswer {
    /// Returns the total in bytes.
    #[must_use]
    pub fn total(&self) -> u64 {
        self.keys.saturating_add(self.sessions).saturating_add(self.authors)
    }
}

/// Looks up the original reply to a request that has already run, using the request's sequence
/// number. Like [`crate::State::apply`], this query refuses a caller that may not act for the
/// session.
#[derive(Clone, Copy, Debug)]
pub struct FirstAnswer<'a>(pub &'a Request);

/// Reads statistics about the state. Answer: [`StatsAnswer`].
#[derive(Clone, Copy, Debug)]
pub struct Stats;

/// The answer to a [`Stats`] query.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StatsAnswer {
    /// The newest revision.
    pub revision: Revision,
    /// The compacted revision. The changes up to this revision are gone, and so are the versions
    /// that those changes replaced.
    pub compacted: Revision,
    /// The state's clock in milliseconds.
    pub clock_ms: u64,
    /// The earliest time at which a session or key expires or a restore's wait ends, if any does.
    pub next_deadline_ms: Option<u64>,
    /// The number of keys with an expiry time.
    pub ends: u64,
    /// The smallest TTL among the sessions.
    pub ttl_min_ms: Option<u64>,
    /// The number of live keys, claims included.
    pub keys: u64,
    /// The number of sessions.
    pub sessions: u64,
    /// The number of queues.
    pub queues: u64,
    /// The total size of keys and values in all versions, in bytes.
    pub bytes: u64,
    /// Approximate size of the history after the compacted revision, in bytes. It includes
    /// [spilled](crate::keyspace::spill) versions, and counts live versions as if they had been
    /// overwritten.
    pub history_bytes: u64,
    /// Running hash over everything applied.
    pub hash: u64,
    /// The cluster's [level](crate::levels).
    pub level: u32,
}
