//! Which keys to read, write, delete and watch, and how.

use std::{
    ops::{Bound, RangeBounds},
    time::Duration,
};

use bytes::Bytes;
use ringfence_proto::v1::{self, range_request::Sort};

use super::keys::KeySelector;
use crate::{
    call::{Freshness, Revision, SessionId},
    session::Session,
};

/// Which keys to read, and how.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GetOptions {
    request: v1::RangeRequest,
}

/// The sort order of a range read. Ties are ordered by key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum SortBy {
    /// By key.
    #[default]
    Key,
    /// By the number of writes since the key was created.
    Version,
    /// By the revision that created the key.
    CreateRevision,
    /// By the revision of the last change.
    ModRevision,
    /// By value, byte by byte.
    Value,
}

/// Converts a range of revisions to an inclusive minimum, and an optional inclusive maximum.
fn bounds(range: impl RangeBounds<Revision>) -> (Revision, Option<Revision>) {
    let least = match range.start_bound() {
        Bound::Unbounded => 0,
        Bound::Included(least) => *least,
        Bound::Excluded(below) => below.saturating_add(1),
    };
    let greatest = match range.end_bound() {
        Bound::Unbounded => None,
        Bound::Included(greatest) => Some(*greatest),
        // Saturating is safe: `..0` becomes `..=0`, which still matches nothing, because no key
        // has revision 0.
        Bound::Excluded(above) => Some(above.saturating_sub(1)),
    };
    (least, greatest)
}

impl GetOptions {
    fn new(KeySelector { key, range_end, prefix, children, from_key }: KeySelector) -> Self {
        Self { request: v1::RangeRequest { key, range_end, prefix, children, from_key, ..Default::default() } }
    }

    /// One key.
    pub fn key(key: impl AsRef<[u8]>) -> Self {
        Self::new(KeySelector::key(key))
    }

    /// All keys from `start` (inclusive) to `end` (exclusive).
    pub fn range(start: impl AsRef<[u8]>, end: impl AsRef<[u8]>) -> Self {
        Self::new(KeySelector::range(start, end))
    }

    /// All keys with this prefix. An empty prefix means all keys.
    pub fn prefix(prefix: impl AsRef<[u8]>) -> Self {
        Self::new(KeySelector::prefix(prefix))
    }

    /// Selects this key and all greater keys; an empty key selects all keys.
    pub fn from_key(key: impl AsRef<[u8]>) -> Self {
        Self::new(KeySelector::from_key(key))
    }

    /// The direct children of a path: `path/name`, with no further `/`. A child that isn't a key
    /// itself, but has keys below it, is returned as one entry without a value.
    pub fn children(path: impl AsRef<[u8]>) -> Self {
        Self::new(KeySelector::children(path))
    }

    /// Returns at most this many entries, 1 to 10000. The default is 10000.
    pub fn limit(mut self, limit: u32) -> Self {
        self.request.limit = limit;
        self
    }

    /// Leaves values out.
    pub fn keys_only(mut self) -> Self {
        self.request.keys_only = true;
        self
    }

    /// Returns only the number of keys.
    pub fn count_only(mut self) -> Self {
        self.request.count_only = true;
        self
    }

    /// Reads the keys as they were at this revision.
    pub fn at_revision(mut self, revision: Revision) -> Self {
        self.request.revision = revision;
        self
    }

    /// Lets any member answer from its local state; see [`Freshness::Stale`].
    pub fn stale(self) -> Self {
        self.freshness(Freshness::Stale { min_revision: 0 })
    }

    /// Like [`GetOptions::stale`], but the state that is read must have reached `min_revision`.
    pub fn min_revision(self, min_revision: Revision) -> Self {
        self.freshness(Freshness::Stale { min_revision })
    }

    /// How fresh the answer must be.
    pub fn freshness(mut self, freshness: Freshness) -> Self {
        (self.request.consistency, self.request.min_revision) = freshness.consistency();
        self
    }

    /// Sorts in descending order.
    pub fn descending(mut self) -> Self {
        self.request.descending = true;
        self
    }

    /// Sorts by a field other than the key. The cluster then scans the whole range regardless of
    /// the limit, and the result can't be paginated. This option can't be combined with
    /// [`GetOptions::children`].
    ///
    /// ```
    /// use ringfence_client::{GetOptions, SortBy};
    /// let jobs = GetOptions::prefix("jobs/");
    /// let latest = jobs.sort_by(SortBy::ModRevision).descending().limit(10);
    /// ```
    pub fn sort_by(mut self, sort: SortBy) -> Self {
        self.request.set_sort(match sort {
            SortBy::Key => Sort::Key,
            SortBy::Version => Sort::Version,
            SortBy::CreateRevision => Sort::CreateRevision,
            SortBy::ModRevision => Sort::ModRevision,
            SortBy::Value => Sort::Value,
        });
        self
    }

    /// Returns only the keys that were created in a range of revisions, such as `100..`, `..=200`
    /// or `100..200`. The result's `count` still includes the keys that were filtered out. This
    /// option can't be combined with [`GetOptions::children`].
    pub fn created_in(mut self, revisions: impl RangeBounds<Revision>) -> Self {
        (self.request.min_create_revision, self.request.max_create_revision) = bounds(revisions);
        self
    }

    /// Returns only the keys that were last changed in these revisions; see
    /// [`GetOptions::created_in`].
    pub fn modified_in(mut self, revisions: impl RangeBounds<Revision>) -> Self {
        (self.request.min_mod_revision, self.request.max_mod_revision) = bounds(revisions);
        self
    }

    pub(super) fn into_request(self) -> v1::RangeRequest {
        self.request
    }
}

/// How to write a key.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct PutOptions {
    pub(crate) session: Option<SessionId>,
    sequential: bool,
    pub(crate) prev: bool,
    keep_value: bool,
    keep_session: bool,
}

impl PutOptions {
    /// A plain put.
    pub fn new() -> Self {
        Self::default()
    }

    /// Binds the key to a session. The key is deleted when the session ends.
    pub fn bind(self, session: &Session) -> Self {
        self.bind_id(session.id())
    }

    /// Binds the key to the session with this id.
    pub fn bind_id(mut self, session: SessionId) -> Self {
        self.session = Some(session);
        self
    }

    /// Treats the key as a prefix, and appends a 20-digit counter that only ever increases.
    pub fn sequential(mut self) -> Self {
        self.sequential = true;
        self
    }

    /// Returns the replaced version.
    pub fn prev(mut self) -> Self {
        self.prev = true;
        self
    }

    /// Keeps the value of an existing key, so that the put changes only the session that the key is
    /// bound to. The value argument must be empty.
    pub fn keep_value(mut self) -> Self {
        self.keep_value = true;
        self
    }

    /// Keeps the session of an existing key. The key must exist. This option can't be combined with
    /// [`PutOptions::bind`].
    pub fn keep_session(mut self) -> Self {
        self.keep_session = true;
        self
    }

    pub(super) fn into_request(self, key: Bytes, value: Bytes) -> v1::PutRequest {
        v1::PutRequest {
            key,
            value,
            session_id: self.session.unwrap_or_default(),
            sequential: self.sequential,
            prev_kv: self.prev,
            request_id: None,
            keep_value: self.keep_value,
            keep_session: self.keep_session,
        }
    }
}

/// Which keys to delete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeleteOptions {
    pub(crate) select: KeySelector,
    pub(crate) prev: bool,
}

impl DeleteOptions {
    fn new(select: KeySelector) -> Self {
        Self { select, prev: false }
    }

    /// One key.
    pub fn key(key: impl AsRef<[u8]>) -> Self {
        Self::new(KeySelector::key(key))
    }

    /// All keys from `start` (inclusive) to `end` (exclusive); at most 10000.
    pub fn range(start: impl AsRef<[u8]>, end: impl AsRef<[u8]>) -> Self {
        Self::new(KeySelector::range(start, end))
    }

    /// All keys with this prefix, which must not be empty; at most 10000.
    pub fn prefix(prefix: impl AsRef<[u8]>) -> Self {
        Self::new(KeySelector::prefix(prefix))
    }

    /// Selects this key, which must not be empty, and all greater keys; at most 10000.
    pub fn from_key(key: impl AsRef<[u8]>) -> Self {
        Self::new(KeySelector::from_key(key))
    }

    /// Returns the deleted entries.
    pub fn prev(mut self) -> Self {
        self.prev = true;
        self
    }

    pub(super) fn into_request(self) -> v1::DeleteRequest {
        let KeySelector { key, range_end, prefix, from_key, .. } = self.select;
        v1::DeleteRequest { key, range_end, prefix, prev_kv: self.prev, request_id: None, from_key }
    }
}

/// The keys to watch, and the revision to start at.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchOptions {
    pub(crate) select: KeySelector,
    pub(crate) start: Revision,
    /// The cluster must have reached this revision.
    pub(crate) reached: Revision,
    pub(crate) snapshot: bool,
    pub(crate) no_put: bool,
    pub(crate) no_delete: bool,
    pub(crate) prev: bool,
    pub(crate) progress: Option<Duration>,
    /// The watch may be too short to repay a link of its own.
    pub(crate) shares_connection: bool,
}

impl WatchOptions {
    fn new(select: KeySelector) -> Self {
        Self {
            select,
            start: 0,
            reached: 0,
            snapshot: false,
            no_put: false,
            no_delete: false,
            prev: false,
            progress: None,
            shares_connection: false,
        }
    }

    /// One key.
    pub fn key(key: impl AsRef<[u8]>) -> Self {
        Self::new(KeySelector::key(key))
    }

    /// All keys from `start` (inclusive) to `end` (exclusive).
    pub fn range(start: impl AsRef<[u8]>, end: impl AsRef<[u8]>) -> Self {
        Self::new(KeySelector::range(start, end))
    }

    /// All keys with this prefix. An empty prefix means all keys.
    pub fn prefix(prefix: impl AsRef<[u8]>) -> Self {
        Self::new(KeySelector::prefix(prefix))
    }

    /// Starts at this revision, which may be in the past or the future. The default, 0, starts at
    /// the next change. To continue from a stored revision, use [`WatchOptions::after`].
    pub fn from_revision(mut self, revision: Revision) -> Self {
        (self.start, self.reached) = (revision, 0);
        self
    }

    /// Continues after a revision that the caller has seen. If the cluster hasn't reached it, as
    /// after a wipe, the watch is refused with `REVISION_FUTURE`.
    pub fn after(mut self, revision: Revision) -> Self {
        (self.start, self.reached) = (revision.saturating_add(1), revision);
        self
    }

    /// Delivers the current state first, then its changes. This option can't be combined with
    /// [`WatchOptions::from_revision`].
    pub fn snapshot(mut self) -> Self {
        self.snapshot = true;
        self
    }

    /// Leaves puts out.
    pub fn no_put(mut self) -> Self {
        self.no_put = true;
        self
    }

    /// Leaves deletions out.
    pub fn no_delete(mut self) -> Self {
        self.no_delete = true;
        self
    }

    /// Includes the previous version in each event, unless it was compacted.
    pub fn prev(mut self) -> Self {
        self.prev = true;
        self
    }

    /// Delivers [`crate::WatchItem::Progress`] at least this often while no key changes. The
    /// interval is between 100 ms and an hour. Without this option, the watcher uses progress
    /// reports only internally, to know where to resume.
    pub fn progress(mut self, interval: Duration) -> Self {
        self.progress = Some(interval);
        self
    }
}
