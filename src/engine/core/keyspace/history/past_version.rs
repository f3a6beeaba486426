//! A version in the history. It is either a complete version, or a stub that stands for a
//! [spilled](crate::keyspace::spill) version.
//!
//! A stub begins like any packed version, with the key, the flags and the revision. After those,
//! the stub holds the location of the complete version, and the author's number.

use std::borrow::Borrow;

use bytes::Bytes;

use crate::command::Revision;
use crate::keyspace::authors::AuthorId;
use crate::keyspace::packed::{NUMBERS_BYTES_MAX, PackedVersion, put_varint, take_varint};

/// The flag that marks a stub, in the flags byte of a packed version.
const FLAG_SPILLED: u8 = 8;

/// A complete version, or the stub of a spilled one.
#[derive(Clone, Debug)]
pub(crate) struct PastVersion(PackedVersion);

/// The location of a spilled version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SpillLocation {
    /// The spill's number.
    pub spill: u64,
    /// The version's offset in the spill.
    pub offset: u64,
    /// The length of the packed version.
    pub bytes: u64,
    /// The length of key and value, as in [`PackedVersion::size`].
    pub size: u64,
}

impl From<PackedVersion> for PastVersion {
    fn from(version: PackedVersion) -> Self {
        Self(version)
    }
}

impl Borrow<[u8]> for PastVersion {
    /// Borrows the key.
    fn borrow(&self) -> &[u8] {
        self.key()
    }
}

impl PastVersion {
    pub fn key(&self) -> &[u8] {
        self.0.key()
    }

    /// See [`PackedVersion::own_key`].
    pub fn own_key(&self) -> Bytes {
        self.0.own_key()
    }

    pub fn mod_revision(&self) -> Revision {
        self.0.mod_revision()
    }

    pub fn is_deleted(&self) -> bool {
        self.0.is_deleted()
    }

    /// Returns the version if it is a tombstone. Those are never spilled.
    pub fn tombstone(&self) -> Option<&PackedVersion> {
        self.is_deleted().then_some(&self.0)
    }

    pub fn is_claim(&self) -> bool {
        self.0.is_claim()
    }

    pub fn author(&self) -> Option<AuthorId> {
        self.0.author()
    }

    pub fn is_spilled(&self) -> bool {
        self.location().is_some()
    }

    /// Bytes of key and value, whether in memory or spilled.
    pub fn size(&self) -> usize {
        self.location().map_or_else(|| self.0.size(), |location| location.size as usize)
    }

    /// Whether `self` and `other` share the same allocation.
    pub fn is(&self, other: &Self) -> bool {
        self.0.is(&other.0)
    }

    /// Returns the complete version if it is in memory, or else `Err` with its location in a spill.
    pub(super) fn in_memory(&self) -> Result<&PackedVersion, SpillLocation> {
        self.location().map_or(Ok(&self.0), Err)
    }

    /// Builds the stub for a version that was spilled to `location`.
    pub(super) fn spilled(version: &PackedVersion, location: SpillLocation) -> Self {
        let key = version.key_part();
        let mut bytes = Vec::with_capacity(key.len() + 2 + NUMBERS_BYTES_MAX);
        bytes.extend_from_slice(key);
        bytes.extend([version.after_key().0 | FLAG_SPILLED, 0]);
        let SpillLocation { spill, offset, size, .. } = location;
        let numbers = [version.mod_revision(), spill, offset, size, location.bytes - size];
        let begin = bytes.len();
        numbers
            .into_iter()
            .chain(version.author().map(AuthorId::get))
            .for_each(|number| put_varint(&mut bytes, number));
        bytes[begin - 1] = (bytes.len() - begin) as u8;
        Self(PackedVersion::from_bytes(&bytes))
    }

    fn location(&self) -> Option<SpillLocation> {
        let (flags, mut numbers, _) = self.0.after_key();
        if flags & FLAG_SPILLED == 0 {
            return None;
        }
        let [_, spill, offset, size, more] = std::array::from_fn(|_| take_varint(&mut numbers));
        Some(SpillLocation { spill, offset, size, bytes: size + more })
    }
}
