//! Records the changes of the Redis workload's keys. Extending a key's expiry creates no revision
//! and thus no event, so this module reads the keys after each entry.

use std::collections::BTreeMap;

use bytes::Bytes;
use ringfence_core::{Outcome, Span, State, query::EndOf};

use crate::history::{
    Recorder,
    redis::{KeyState, PREFIX, Stored, Value},
    text,
};

const DATABASE: &str = "redis/0/";
/// The prefix of a stored collection. It is followed by a letter for the collection's type, and
/// then by the items with their lengths.
const MAGIC: &[u8] = b"\xffredis\0";

/// The keys after the last recorded entry.
#[derive(Default)]
pub(super) struct RedisKeys(BTreeMap<String, Stored>);

impl RedisKeys {
    /// Records the changes made by the next entry. `state` is the state after that entry.
    pub(super) fn follow(&mut self, recorder: &Recorder, index: u64, outcome: &Outcome, state: &State) {
        let record = |key, stored| recorder.add(|history| history.redis.states.push(KeyState { index, key, stored }));
        // Record deletions first, since an entry can delete a key and create it again.
        for version in outcome.changes.iter().flat_map(|change| &change.events).map(|event| event.version()) {
            if let Some(key) = name(&version.key).filter(|key| version.deleted && self.0.remove(key).is_some()) {
                record(key, None);
            }
        }
        for found in state.keys_in(&Span::Prefix(format!("{DATABASE}{PREFIX}").into())) {
            let Some(key) = name(found.key) else { continue };
            let end_ms = state.read(&EndOf(Bytes::copy_from_slice(found.key))).ok().flatten().unwrap_or(u64::MAX);
            let value = numbers(found.value).map_or_else(|| Value::Text(text(found.value)), Value::Numbers);
            let stored = Stored { value, end_ms, token: found.create_revision };
            if self.0.insert(key.clone(), stored.clone()).as_ref() != Some(&stored) {
                record(key, Some(stored));
            }
        }
    }
}

fn name(key: &[u8]) -> Option<String> {
    key.strip_prefix(DATABASE.as_bytes()).map(text)
}

/// Decodes a hash of counters or a sorted set. Anything else counts as a string.
fn numbers(stored: &[u8]) -> Option<BTreeMap<String, u64>> {
    let (kind, mut rest) = stored.strip_prefix(MAGIC)?.split_first()?;
    let mut numbers = BTreeMap::new();
    while !rest.is_empty() {
        let (field, number) = (item(&mut rest)?, item(&mut rest)?);
        let number = match kind {
            b'z' => f64::from_be_bytes(number.try_into().ok()?) as u64,
            _ => text(number).parse().ok()?,
        };
        numbers.insert(text(field), number);
    }
    Some(numbers)
}

fn item<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (length, after) = rest.split_first_chunk()?;
    let (item, after) = after.split_at_checked(u32::from_be_bytes(*length) as usize)?;
    *rest = after;
    Some(item)
}
