//! The ways in which commands, queries and access rules select keys.

use bytes::Bytes;

use crate::ids::Revision;

/// A set of keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Span {
    /// One key.
    Key(Bytes),
    /// All keys from `start` on and below `end`: none, if that isn't above `start`.
    Between {
        /// First key.
        start: Bytes,
        /// End, not included.
        end: Bytes,
    },
    /// All keys with this prefix; empty: all keys.
    Prefix(Bytes),
    /// This key, and all above it.
    From(Bytes),
}

/// Which keys a range reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Select {
    /// A set of keys.
    Span(Span),
    /// The direct children of a path; deeper keys give one entry for the child, without a value.
    Children(Bytes),
}

/// Reads keys in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Range {
    /// Which keys.
    pub select: Select,
    /// Maximum number of entries, 1 to [`crate::limits::RANGE_ENTRIES_MAX`].
    pub limit: usize,
    /// Leave values out.
    pub keys_only: bool,
    /// Only count.
    pub count_only: bool,
    /// As of this revision; 0 for the newest.
    pub revision: Revision,
    /// Greatest first.
    pub descending: bool,
    /// The sort order. Ties are ordered by key.
    pub sort: Sort,
    /// Only matching entries are returned, but all are counted.
    pub filter: Filter,
    /// Refuse rather than omit entries that don't fit in the answer. `limit` may then be any
    /// number, and only it truncates the answer.
    pub whole: bool,
}

/// The field by which a range's entries are sorted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Sort {
    /// The key.
    #[default]
    Key,
    /// [`crate::KeyVersion::version`].
    Version,
    /// [`crate::KeyVersion::create_revision`].
    CreateRevision,
    /// [`crate::KeyVersion::mod_revision`].
    ModRevision,
    /// The value, byte by byte.
    Value,
}

/// Inclusive bounds on revisions. The default lets everything through.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Filter {
    /// Least and greatest [`crate::KeyVersion::create_revision`].
    pub create_revision: (Revision, Revision),
    /// Least and greatest [`crate::KeyVersion::mod_revision`].
    pub mod_revision: (Revision, Revision),
}

impl Default for Filter {
    fn default() -> Self {
        let all = (0, Revision::MAX);
        Self { create_revision: all, mod_revision: all }
    }
}
