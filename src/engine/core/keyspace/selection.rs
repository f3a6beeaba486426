//! The ways in which commands, queries and access rules select keys.

use bytes::Bytes;

use crate::ids::Revision;

/// A set of keys.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Span {
    /// One key.
    Key(Bytes),
    /// The keys from `start` up to, but excluding, `end`. Empty unless `end` is greater than
    /// `start`.
    Between {
        /// First key.
        start: Bytes,
        /// The end of the range, exclusive.
        end: Bytes,
    },
    /// All keys with this prefix. An empty prefix selects all keys.
    Prefix(Bytes),
    /// This key and all greater keys.
    From(Bytes),
}

/// Selects the keys that a range read returns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Select {
    /// A set of keys.
    Span(Span),
    /// The direct children of a path. A child that isn't a key itself, but has keys below it,
    /// appears as one entry without a value.
    Children(Bytes),
}

/// Reads keys in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Range {
    /// The keys to read.
    pub select: Select,
    /// Maximum number of entries, 1 to [`crate::limits::RANGE_ENTRIES_MAX`].
    pub limit: usize,
    /// Leave values out.
    pub keys_only: bool,
    /// Return only the number of keys.
    pub count_only: bool,
    /// The revision to read at; 0 for the newest.
    pub revision: Revision,
    /// Return the entries in descending order.
    pub descending: bool,
    /// The sort order. Ties are ordered by key.
    pub sort: Sort,
    /// Selects the entries to return. The answer's count still includes the entries that are
    /// filtered out.
    pub filter: Filter,
    /// If true, a read whose entries are too large for one answer is refused instead of truncated,
    /// and `limit` may be any number.
    pub whole: bool,
}

/// The field by which a range's entries are sorted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Sort {
    /// Sort by key.
    #[default]
    Key,
    /// Sort by [`crate::KeyVersion::version`].
    Version,
    /// Sort by [`crate::KeyVersion::create_revision`].
    CreateRevision,
    /// Sort by [`crate::KeyVersion::mod_revision`].
    ModRevision,
    /// Sort by value, comparing bytes.
    Value,
}

/// Inclusive bounds on the revisions of returned entries. The default filters nothing out.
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
