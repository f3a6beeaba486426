//! Recognises *upkeep*: a job that only renews or releases locks. No rate or quota stops it.
//!
//! Each library has its own scripts, so the member judges a job by its changes.

use bytes::Bytes;
use ringfence_core::PutEnd;

use crate::{
    changes::{Changes, Slot},
    value::Value,
};

/// Maximum number of notes for each released key. A *note* is a message, or a small key with a
/// TTL. Redisson's unlock leaves one of each.
const NOTES_MAX: usize = 3;
const NOTE_BYTES_MAX: usize = 256;
const NOTE_TTL_MS_MAX: u64 = 600_000;

enum Effect {
    /// Only the TTL changes, of a key that had one.
    Renewal,
    /// The key is deleted, or a collection shrinks, or it gets a new TTL without growing.
    Release,
    /// A counter or a collection changes without growing.
    Edit,
    Note,
    Other,
}

pub fn is_upkeep(changes: &Changes) -> bool {
    let (mut renewals, mut releases, mut notes) = (0, 0, changes.messages.len());
    for (_, slot) in changes.written() {
        match effect(slot) {
            Effect::Renewal => renewals += 1,
            Effect::Release => releases += 1,
            // A semaphore returns a permit to its counter, and tells the waiters.
            Effect::Edit => releases += usize::from(!changes.messages.is_empty()),
            Effect::Note => notes += 1,
            Effect::Other => return false,
        }
    }
    let are_small = changes.messages.values().all(|all| all.iter().map(Bytes::len).sum::<usize>() <= NOTE_BYTES_MAX);
    renewals + releases > 0 && notes <= NOTES_MAX * releases && are_small
}

fn effect(slot: &Slot) -> Effect {
    let ttl_ms = match slot.end {
        PutEnd::AfterMs(ttl_ms) if slot.end_written => Some(ttl_ms),
        _ => None,
    };
    let Some(after) = slot.value.as_deref() else {
        return if slot.before.is_some() { Effect::Release } else { Effect::Other };
    };
    if ttl_ms.is_some() && slot.stored.end_ms != 0 && slot.is_value_kept() {
        return Effect::Renewal;
    }
    let (bytes, is_collection) = (after.bytes(), !matches!(after, Value::String(_)));
    match slot.before.as_deref().map(Value::bytes) {
        Some(before) if is_collection && (bytes < before || bytes == before && ttl_ms.is_some()) => Effect::Release,
        Some(before) if is_collection && bytes == before || !is_collection && !slot.anew => Effect::Edit,
        _ if bytes <= NOTE_BYTES_MAX && ttl_ms.is_some_and(|ttl_ms| ttl_ms <= NOTE_TTL_MS_MAX) => Effect::Note,
        _ => Effect::Other,
    }
}
