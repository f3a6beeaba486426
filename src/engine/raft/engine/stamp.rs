//! A random id that ties a log's three files together: the database, the tail and the sync marker.
//!
//! Batch numbers are alike on all members, so one member's tail would fit another's database.
//! Versions without the id ignore it and leave it in place, so an upgrade can be undone.

/// Bytes of a stamp: the id and its checksum.
pub const STAMP_BYTES: usize = 12;

/// Encodes a number with a checksum. The salt keeps older bytes at the same place from counting.
pub fn stamp(number: u64, salt: &[u8]) -> [u8; STAMP_BYTES] {
    let mut bytes = [0; STAMP_BYTES];
    let (head, tail) = bytes.split_at_mut(8);
    head.copy_from_slice(&number.to_be_bytes());
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(salt);
    hasher.update(head);
    tail.copy_from_slice(&hasher.finalize().to_be_bytes());
    bytes
}

/// Decodes a stamp; `None` if the bytes aren't one with this salt.
pub fn read_stamp(bytes: &[u8], salt: &[u8]) -> Option<u64> {
    let number = u64::from_be_bytes(*bytes.first_chunk()?);
    (stamp(number, salt) == bytes).then_some(number)
}
