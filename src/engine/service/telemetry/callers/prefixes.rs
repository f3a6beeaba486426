//! Counts requests by prefix, in a list of a fixed length.
//!
//! When the list is full, its rarest prefix moves up a level. So a busy prefix keeps its detail,
//! and requests that are spread over `jobs/1/`, `jobs/2/` and so on add up under `jobs/`.
//!
//! Invariant: the list is sorted by prefix.

use bytes::Bytes;
use ringfence_proto::v1::PrefixCount;

pub(super) const PREFIXES_MAX: usize = 8;
/// A longer prefix is cut, so that long keys don't cost memory.
const PREFIX_BYTES_MAX: usize = 128;

/// The length of a name up to its last separator. A leading separator doesn't count.
fn folder_length(name: &[u8]) -> Option<usize> {
    name.iter().rposition(|byte| matches!(byte, b'/' | b':')).filter(|place| *place > 0).map(|place| place + 1)
}

/// Returns the prefix that a key counts for. A key without a separator is its own prefix.
pub(super) fn prefix_of(key: &[u8]) -> &[u8] {
    let key = &key[..key.len().min(PREFIX_BYTES_MAX)];
    &key[..folder_length(key).unwrap_or(key.len())]
}

pub(crate) fn add_prefix(counts: &mut Vec<PrefixCount>, prefix: &[u8], requests: u64) {
    insert(counts, prefix, requests);
    while counts.len() > PREFIXES_MAX
        && let Some(rarest) = rarest_leaf(counts)
    {
        let PrefixCount { prefix, requests } = counts.remove(rarest);
        let parent = prefix.split_last().and_then(|(_, rest)| folder_length(rest)).unwrap_or(0);
        insert(counts, &prefix[..parent], requests);
    }
}

fn insert(counts: &mut Vec<PrefixCount>, prefix: &[u8], requests: u64) {
    match counts.binary_search_by(|count| count.prefix[..].cmp(prefix)) {
        Ok(place) => counts[place].requests += requests,
        // Copy the prefix, because a slice would keep its whole request in memory.
        Err(place) => counts.insert(place, PrefixCount { prefix: Bytes::copy_from_slice(prefix), requests }),
    }
}

/// Finds the rarest prefix that begins no other one. A prefix that does must stay, or it could
/// never collect the longer ones.
fn rarest_leaf(counts: &[PrefixCount]) -> Option<usize> {
    let is_leaf =
        |place: &usize| counts.get(place + 1).is_none_or(|next| !next.prefix.starts_with(&counts[*place].prefix));
    (0..counts.len()).filter(is_leaf).min_by_key(|place| counts[*place].requests)
}
