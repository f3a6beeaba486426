//! The uncommitted writes of a job or a batch, and the operations that commit them.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use ringfence_core::{
    Delete, Op, Put, PutEnd, Revision, SetEnd, Span, State,
    query::{EndOf, Range, Select},
};

use crate::{
    limits::MESSAGES_KEPT_MS,
    value::{List, Value},
};

/// A key's version, which changes with every write to its value or its expiry time. Both fields are
/// 0 for an absent key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Version {
    pub revision: Revision,
    pub end_ms: u64,
}

pub type Versions = BTreeMap<Bytes, Version>;

impl Version {
    pub fn of(state: &State, key: &Bytes) -> Self {
        let revision = state.key_ref(key).map_or(0, |found| found.mod_revision);
        Self { revision, end_ms: state.read(&EndOf(key.clone())).ok().flatten().unwrap_or(0) }
    }
}

#[derive(Clone, Default)]
pub struct Changes {
    /// Every key that was used, even if it was only read.
    pub keys: BTreeMap<Bytes, Slot>,
    pub messages: BTreeMap<Bytes, List>,
}

#[derive(Clone)]
pub struct Slot {
    /// The key's version in the state.
    pub stored: Version,
    /// The value before these changes.
    pub before: Option<Arc<Value>>,
    /// The approximate size of `before`.
    pub bytes: usize,
    pub value: Option<Arc<Value>>,
    pub end: PutEnd,
    pub value_written: bool,
    pub end_written: bool,
    /// The write must give the key a new creation revision, so that the lock's new owner gets a new
    /// fencing token.
    pub anew: bool,
}

impl Changes {
    pub fn written(&self) -> impl Iterator<Item = (&Bytes, &Slot)> {
        self.keys.iter().filter(|(_, slot)| slot.is_written())
    }

    /// Whether a later job's changes may share a revision with these.
    pub fn admits(&self, later: &Self) -> bool {
        let fits = |(key, slot): (&Bytes, &Slot)| {
            self.keys.get(key).is_none_or(|own| !own.is_written() || own.is_edited() && slot.is_edited())
        };
        // One revision has no order among channels, but a client's `PUBLISH` commands have one.
        let reorders = later.written().next().is_none()
            && later.messages.keys().any(|channel| self.messages.keys().any(|own| own != channel));
        !reorders && later.written().all(fits)
    }

    pub fn is_empty(&self) -> bool {
        self.messages.is_empty() && self.written().next().is_none()
    }

    /// Whether a later job writes every key and channel that these changes write.
    pub fn is_covered_by(&self, later: &Self) -> bool {
        self.written().all(|(key, _)| later.keys.get(key).is_some_and(|slot| slot.value_written))
            && self.messages.keys().all(|channel| later.messages.contains_key(channel))
    }

    /// Adds a later job's changes, and returns the approximate growth in bytes.
    pub fn append(&mut self, later: Self) -> usize {
        let mut bytes = 0;
        for (key, slot) in later.keys {
            if slot.value_written {
                bytes += slot.value.as_deref().map_or(0, Value::bytes).saturating_sub(slot.bytes);
            }
            let Some(own) = self.keys.get_mut(&key) else {
                bytes += 3 * key.len() + slot.bytes;
                self.keys.insert(key, slot);
                continue;
            };
            (own.value, own.end) = (slot.value, slot.end);
            own.value_written |= slot.value_written;
            own.end_written |= slot.end_written;
            own.anew |= slot.anew;
        }
        for (key, messages) in later.messages {
            bytes += key.len() + messages.iter().map(Bytes::len).sum::<usize>();
            self.messages.entry(key).or_default().extend(messages);
        }
        bytes
    }

    /// Returns the changed keys, and one operation for each of them and for each channel.
    pub fn into_ops(self) -> (Vec<Bytes>, Vec<Op>) {
        let changed = self.keys.into_iter().filter_map(|(key, slot)| Some((key.clone(), slot.op(key)?)));
        let (keys, mut ops): (Vec<_>, Vec<_>) = changed.unzip();
        ops.extend(self.messages.into_iter().map(|(key, messages)| {
            Op::Put(Put { end: PutEnd::AfterMs(MESSAGES_KEPT_MS), ..Put::new(key, Value::List(messages).encode()) })
        }));
        (keys, ops)
    }
}

/// Returns a key's stored value. A large one shares the state's memory, because hundreds of replies
/// may wait with it.
fn share(state: &State, key: &Bytes, value: &[u8]) -> Bytes {
    /// Copying fewer bytes is quicker than a second lookup.
    const SHARED_FROM: usize = 4096;
    let look_up = || state.read(&Range::new(Select::Span(Span::Key(key.clone())))).ok()?.keys.pop();
    let found = if value.len() < SHARED_FROM { None } else { look_up() };
    found.map_or_else(|| Bytes::copy_from_slice(value), |version| version.value)
}

impl Slot {
    pub fn load(state: &State, key: &Bytes) -> Self {
        let (stored, found) = (Version::of(state, key), state.key_ref(key).map(|found| found.value));
        let value = found.map(|found| Arc::new(Value::decode(share(state, key, found))));
        let end = if stored.end_ms == 0 { PutEnd::Never } else { PutEnd::Keep };
        Self::unwritten(stored, value, found.map_or(0, <[u8]>::len), end)
    }

    /// Returns the key as the batch's next job finds it.
    pub fn continued(&self) -> Self {
        let bytes = if self.value_written { self.value.as_deref().map_or(0, Value::bytes) } else { self.bytes };
        Self::unwritten(self.stored, self.value.clone(), bytes, self.end)
    }

    fn unwritten(stored: Version, value: Option<Arc<Value>>, bytes: usize, end: PutEnd) -> Self {
        Self { stored, before: value.clone(), bytes, value, end, value_written: false, end_written: false, anew: false }
    }

    pub fn is_written(&self) -> bool {
        self.value_written || self.end_written
    }

    pub fn is_value_kept(&self) -> bool {
        !self.value_written || self.before == self.value
    }

    /// Whether the write only edits a collection or a counter. Several edits may share a revision.
    /// Any other write may hand a lock over, so watchers must see it.
    fn is_edited(&self) -> bool {
        match self.value.as_deref() {
            Some(Value::String(_)) => !self.anew && !self.end_written,
            _ => !self.anew,
        }
    }

    fn op(self, key: Bytes) -> Option<Op> {
        if !self.is_written() {
            return None;
        }
        let Some(value) = &self.value else {
            return self.before.is_some().then(|| Op::Delete(Delete::new(Span::Key(key))));
        };
        let anew = self.anew && self.before.is_some();
        #[cfg(madsim)]
        let anew = anew && !ringfence_probes::plant!(RedisTokenKept);
        Some(match self.end {
            // Only the TTL changes, as when a lock is renewed. Setting just the expiry time creates
            // no revision.
            PutEnd::AfterMs(ttl_ms) if !anew && self.is_value_kept() => Op::End(SetEnd { key, after_ms: Some(ttl_ms) }),
            end => Op::Put(Put { anew, end, ..Put::new(key, value.encode()) }),
        })
    }
}
