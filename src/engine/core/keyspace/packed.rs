//! One version of a key, packed into a single allocation. A state holds millions of versions, so
//! the overhead of each allocation matters.
//!
//! The layout is:
//!
//! 1. The key's length (four bytes), then the key.
//! 2. The flags (one byte).
//! 3. The total length of the numbers (one byte).
//! 4. The numbers, as varints: the mod revision, the mod revision minus the create revision, the
//!    version, the wall clock, the session id if the key has a session, and the author's number if
//!    the author is known.
//! 5. The value.
//!
//! No snapshot or log uses this layout, so the layout may change.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};

use super::authors::AuthorId;
use super::version::KeyVersion;
use crate::command::{Revision, SessionId, Token};

const LENGTH_BYTES: usize = size_of::<u32>();
/// The maximum length of a version's six varints.
pub(super) const NUMBERS_BYTES_MAX: usize = 6 * 10;
/// Versions up to this size are assembled on the stack.
const SMALL_BYTES: usize = 512;

/// The overheads in [`PackedVersion::memory`]: per key, per binding to a session, and per claim.
const KEY_BYTES: usize = 96;
const BINDING_BYTES: usize = 128;
const CLAIM_BYTES: usize = 768;

mod flag {
    pub const SESSION: u8 = 1;
    pub const CLAIM: u8 = 2;
    pub const DELETED: u8 = 4;
    // 8 marks the stub of a spilled version.
    pub const AUTHOR: u8 = 16;
}

/// A packed version. Equality and order compare only the key.
#[derive(Clone, Debug)]
pub(crate) struct PackedVersion(Arc<[u8]>);

impl PackedVersion {
    pub fn new<B: AsRef<[u8]>>(version: &KeyVersion<B>, author: Option<AuthorId>) -> Self {
        let (key, value) = (version.key.as_ref(), version.value.as_ref());
        let bytes_max = LENGTH_BYTES + key.len() + 2 + NUMBERS_BYTES_MAX + value.len();
        let (mut small, mut large) = ([0; SMALL_BYTES], Vec::new());
        let bytes = if bytes_max <= SMALL_BYTES {
            &mut small[..]
        } else {
            large.resize(bytes_max, 0);
            &mut large[..]
        };
        let (before, numbers, left) = {
            let mut rest = &mut *bytes;
            // The cast can't truncate, because the limits keep keys far below 4 GiB.
            rest.put_u32_le(key.len() as u32);
            rest.put_slice(key);
            let flags = [
                (version.session.is_some(), flag::SESSION),
                (version.claim, flag::CLAIM),
                (version.deleted, flag::DELETED),
                (author.is_some(), flag::AUTHOR),
            ];
            rest.put_u8(flags.iter().filter(|(is_set, _)| *is_set).map(|(_, flag)| flag).sum());
            let before = rest.len();
            rest.put_u8(0);
            put_varint(&mut rest, version.mod_revision);
            // Use wrapping subtraction: in a damaged snapshot the create revision may exceed the
            // mod revision, and both revisions must still unpack to their original values.
            put_varint(&mut rest, version.mod_revision.wrapping_sub(version.create_revision));
            put_varint(&mut rest, version.version);
            put_varint(&mut rest, version.wall_ms);
            if let Some(session) = version.session {
                put_varint(&mut rest, session.0);
            }
            if let Some(author) = author {
                put_varint(&mut rest, author.get());
            }
            let numbers = before - 1 - rest.len();
            rest.put_slice(value);
            (before, numbers, rest.len())
        };
        bytes[bytes.len() - before] = numbers as u8;
        Self(Arc::from(&bytes[..bytes.len() - left]))
    }

    /// Rebuilds a version from the bytes that [`Self::as_ref`] returned.
    pub(super) fn from_bytes(bytes: &[u8]) -> Self {
        Self(Arc::from(bytes))
    }

    /// Returns the offset of the key's end.
    fn key_end(&self) -> usize {
        let length = self.0.first_chunk().map_or(0, |length| u32::from_le_bytes(*length));
        LENGTH_BYTES + length as usize
    }

    pub fn key(&self) -> &[u8] {
        &self.0[LENGTH_BYTES..self.key_end()]
    }

    /// Copies the key into its own allocation, so that holding the key doesn't keep the whole
    /// version in memory.
    pub fn own_key(&self) -> Bytes {
        Bytes::copy_from_slice(self.key())
    }

    /// Returns the leading bytes: the key with its length prefix.
    pub(super) fn key_part(&self) -> &[u8] {
        &self.0[..self.key_end()]
    }

    /// Splits the bytes after the key into the flags, the numbers and the value.
    pub(super) fn after_key(&self) -> (u8, &[u8], &[u8]) {
        let Some(([flags, length], rest)) = self.0[self.key_end()..].split_first_chunk() else { return (0, &[], &[]) };
        let (numbers, value) = rest.split_at(usize::from(*length));
        (*flags, numbers, value)
    }

    /// Decodes all fields, borrowing key and value.
    pub fn fields(&self) -> KeyVersion<&[u8]> {
        let (flags, mut numbers, value) = self.after_key();
        let mod_revision = take_varint(&mut numbers);
        KeyVersion {
            key: self.key(),
            create_revision: mod_revision.wrapping_sub(take_varint(&mut numbers)),
            mod_revision,
            version: take_varint(&mut numbers),
            wall_ms: take_varint(&mut numbers),
            session: (flags & flag::SESSION != 0).then(|| SessionId(take_varint(&mut numbers))),
            claim: flags & flag::CLAIM != 0,
            deleted: flags & flag::DELETED != 0,
            value,
        }
    }

    pub fn value(&self) -> &[u8] {
        self.after_key().2
    }

    pub fn mod_revision(&self) -> Revision {
        take_varint(&mut self.after_key().1)
    }

    pub fn create_revision(&self) -> Revision {
        self.fields().create_revision
    }

    pub fn version(&self) -> u64 {
        self.fields().version
    }

    pub fn session(&self) -> Option<SessionId> {
        // Few keys have a session, so check the flag before decoding all fields.
        if self.after_key().0 & flag::SESSION == 0 { None } else { self.fields().session }
    }

    /// Whether the key is bound to a session, as every claim is.
    pub fn is_bound(&self) -> bool {
        self.after_key().0 & flag::SESSION != 0
    }

    pub fn is_claim(&self) -> bool {
        self.after_key().0 & flag::CLAIM != 0
    }

    /// The claim's token, if this version is a claim.
    pub fn token(&self) -> Option<Token> {
        self.is_claim().then(|| self.create_revision())
    }

    pub fn is_deleted(&self) -> bool {
        self.after_key().0 & flag::DELETED != 0
    }

    /// Returns the author's number. It is the last varint, also in the stub of a spilled version.
    pub fn author(&self) -> Option<AuthorId> {
        let (flags, numbers, _) = self.after_key();
        let (_, earlier) = numbers.split_last().filter(|_| flags & flag::AUTHOR != 0)?;
        let start = earlier.iter().rposition(|byte| byte & 0x80 == 0).map_or(0, |end| end + 1);
        AuthorId::new(take_varint(&mut &numbers[start..]))
    }

    /// Bytes of key and value.
    pub fn size(&self) -> usize {
        self.key().len() + self.value().len()
    }

    /// Estimates the memory that this version uses as a live key. This includes its entries in the
    /// key index, in its session's key list and in its queue. The constants were measured with the
    /// server's allocator.
    pub fn memory(&self) -> u64 {
        let (flags, ..) = self.after_key();
        let bound = if flags & flag::SESSION == 0 { 0 } else { BINDING_BYTES + self.key().len() };
        let claim = if flags & flag::CLAIM == 0 { 0 } else { CLAIM_BYTES + 2 * self.key().len() };
        // The allocator rounds sizes up, wasting up to a fifth of each block.
        (KEY_BYTES + self.size() / 4 * 5 + bound + claim) as u64
    }

    /// Whether `self` and `other` share the same allocation.
    pub fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Unpacks the version. The returned key and value point into this version's allocation, and
    /// keep that allocation alive.
    pub fn unpack(&self) -> KeyVersion {
        let fields = self.fields();
        let mut key = Bytes::from_owner(self.clone());
        let value = key.split_off(self.0.len() - fields.value.len());
        key.truncate(self.key_end());
        key.advance(LENGTH_BYTES);
        fields.with_bytes(key, value)
    }

    /// Unpacks the version without its value, and without keeping the allocation alive.
    pub fn unpack_key(&self) -> KeyVersion {
        self.fields().with_bytes(self.own_key(), Bytes::new())
    }
}

impl AsRef<[u8]> for PackedVersion {
    /// Returns the packed bytes. Unpacked keys and values are [`Bytes`] slices of them.
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Borrow<[u8]> for PackedVersion {
    /// Borrows the key, for lookups in sets.
    fn borrow(&self) -> &[u8] {
        self.key()
    }
}

impl PartialEq for PackedVersion {
    fn eq(&self, other: &Self) -> bool {
        self.key() == other.key()
    }
}

impl Eq for PackedVersion {}

impl PartialOrd for PackedVersion {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for PackedVersion {
    fn cmp(&self, other: &Self) -> Ordering {
        self.key().cmp(other.key())
    }
}

pub(super) fn put_varint(bytes: &mut impl BufMut, mut number: u64) {
    while number >= 0x80 {
        bytes.put_u8(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.put_u8(number as u8);
}

pub(super) fn take_varint(bytes: &mut &[u8]) -> u64 {
    let (mut number, mut shift) = (0, 0);
    while let Some((byte, rest)) = bytes.split_first() {
        *bytes = rest;
        number |= u64::from(byte & 0x7f) << shift;
        shift += 7;
        if byte & 0x80 == 0 || shift >= u64::BITS {
            break;
        }
    }
    number
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_survives_packing_and_unpacking() {
        let numbers = [0, 1, 127, 128, 300, u64::from(u32::MAX), u64::MAX - 1, u64::MAX];
        for (nth, number) in numbers.into_iter().enumerate() {
            let other = numbers[(nth + 3) % numbers.len()];
            let version = KeyVersion {
                key: Bytes::from(vec![b'k'; nth * 50]),
                value: Bytes::from(vec![b'v'; nth * 1000]),
                create_revision: other,
                mod_revision: number,
                version: other,
                session: (nth % 2 == 0).then_some(SessionId(number)),
                wall_ms: number,
                claim: nth % 3 == 0,
                deleted: nth % 4 == 0,
            };
            let packed = PackedVersion::new(&version, AuthorId::new(other));
            assert_eq!(packed.author(), AuthorId::new(other));
            assert_eq!(packed.unpack(), version);
            assert_eq!(packed.unpack_key(), KeyVersion { value: Bytes::new(), ..version.clone() });
            assert_eq!((packed.key(), packed.value()), (&version.key[..], &version.value[..]));
            assert_eq!(packed.mod_revision(), number);
            assert_eq!((packed.create_revision(), packed.version()), (other, other));
            assert_eq!((packed.session(), packed.is_claim()), (version.session, version.claim));
            assert_eq!(packed.is_deleted(), version.deleted);
            assert_eq!(packed.size(), version.key.len() + version.value.len());
        }
    }

    #[test]
    fn versions_are_in_the_order_of_their_keys() {
        let keys: [&[u8]; 5] = [b"", b"a", b"a/b", b"aa", b"b"];
        let version = |key| PackedVersion::new(&KeyVersion { key, value: &b"zz"[..], ..KeyVersion::default() }, None);
        let mut packed: Vec<_> = keys.iter().rev().map(|key| version(*key)).collect();
        packed.sort();
        assert!(packed.iter().map(PackedVersion::key).eq(keys));
    }
}
