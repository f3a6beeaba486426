//! Key selectors, shared by reads, deletions and watches.

use bytes::Bytes;

/// Copies a borrowed argument into the `Bytes` that messages need.
pub(crate) fn copy(bytes: impl AsRef<[u8]>) -> Bytes {
    Bytes::copy_from_slice(bytes.as_ref())
}

/// Which keys a request is about, in the protocol's fields.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct KeySelector {
    pub(crate) key: Bytes,
    pub(crate) range_end: Bytes,
    pub(crate) prefix: bool,
    pub(crate) children: bool,
    pub(crate) from_key: bool,
}

impl KeySelector {
    pub(crate) fn key(key: impl AsRef<[u8]>) -> Self {
        Self { key: copy(key), ..Self::default() }
    }

    pub(crate) fn range(start: impl AsRef<[u8]>, end: impl AsRef<[u8]>) -> Self {
        Self { range_end: copy(end), ..Self::key(start) }
    }

    pub(crate) fn prefix(prefix: impl AsRef<[u8]>) -> Self {
        Self { prefix: true, ..Self::key(prefix) }
    }

    pub(crate) fn children(path: impl AsRef<[u8]>) -> Self {
        Self { children: true, ..Self::key(path) }
    }

    pub(crate) fn from_key(key: impl AsRef<[u8]>) -> Self {
        Self { from_key: true, ..Self::key(key) }
    }
}
