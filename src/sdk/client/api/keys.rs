//! Key selectors, shared by reads, deletions and watches.

use bytes::Bytes;

/// Copies a borrowed argument into the `Bytes` that messages need.
pub(crate) fn copy(bytes: impl AsRef<[u8]>) -> Bytes {
    Bytes::copy_from_slice(bytes.as_ref())
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum KeySelector {
    Key(Bytes),
    Range { start: Bytes, end: Bytes },
    Prefix(Bytes),
    Children(Bytes),
    From(Bytes),
}

/// A key selector, expressed as the wire fields that several requests share.
pub(crate) struct RangeFields {
    pub(crate) key: Bytes,
    pub(crate) range_end: Bytes,
    pub(crate) prefix: bool,
    pub(crate) children: bool,
    pub(crate) from_key: bool,
}

impl KeySelector {
    pub(crate) fn key(key: impl AsRef<[u8]>) -> Self {
        Self::Key(copy(key))
    }

    pub(crate) fn range(start: impl AsRef<[u8]>, end: impl AsRef<[u8]>) -> Self {
        Self::Range { start: copy(start), end: copy(end) }
    }

    pub(crate) fn prefix(prefix: impl AsRef<[u8]>) -> Self {
        Self::Prefix(copy(prefix))
    }

    pub(crate) fn children(path: impl AsRef<[u8]>) -> Self {
        Self::Children(copy(path))
    }

    pub(crate) fn from_key(key: impl AsRef<[u8]>) -> Self {
        Self::From(copy(key))
    }

    pub(crate) fn into_fields(self) -> RangeFields {
        let (prefix, children) = (matches!(self, Self::Prefix(_)), matches!(self, Self::Children(_)));
        let from_key = matches!(self, Self::From(_));
        let (key, range_end) = match self {
            Self::Key(key) | Self::Prefix(key) | Self::Children(key) | Self::From(key) => (key, Bytes::new()),
            Self::Range { start, end } => (start, end),
        };
        RangeFields { key, range_end, prefix, children, from_key }
    }
}
