//! Hashes for comparing members' states.

use bytes::{BufMut, BytesMut};
use ringfence_core::{
    Refusal, Revision, Span, State,
    limits::{RANGE_BYTES_MAX, RANGE_ENTRIES_MAX},
    query::{Page, Range, Select, Stats},
};

/// A hash of the keys, with the compacted revision.
pub struct Hashed {
    pub hash: u32,
    pub compacted: Revision,
}

/// Hashes all keys at a revision, with their values and metadata. The result is the same on every
/// member.
///
/// # Errors
/// Fails if the revision is compacted or in the future.
pub fn of_keys(state: &State, revision: Revision) -> Result<Hashed, Refusal> {
    let compacted = state.read(&Stats)?.compacted;
    let (mut hasher, mut from) = (crc32fast::Hasher::new(), BytesMut::new());
    loop {
        let select = Select::Span(Span::From(from.split().freeze()));
        let range = Range { revision, limit: RANGE_ENTRIES_MAX, ..Range::new(select) };
        let page = state.read(&Page { range, bytes_max: RANGE_BYTES_MAX })?;
        for key in &page.keys {
            let session = key.session.map_or(0, |session| session.0);
            for number in [key.create_revision, key.mod_revision, key.version, session] {
                hasher.update(&number.to_be_bytes());
            }
            for bytes in [&key.key, &key.value] {
                hasher.update(&(bytes.len() as u64).to_be_bytes());
                hasher.update(bytes);
            }
        }
        match page.keys.last() {
            Some(last) if page.more => {
                from.put_slice(&last.key);
                from.put_u8(0);
            }
            _ => return Ok(Hashed { hash: hasher.finalize(), compacted }),
        }
    }
}

/// Folds a 64-bit hash into 32 bits.
pub fn folded(hash: u64) -> u32 {
    #[expect(clippy::cast_possible_truncation, reason = "both halves are in it")]
    let folded = (hash ^ (hash >> 32)) as u32;
    folded
}
