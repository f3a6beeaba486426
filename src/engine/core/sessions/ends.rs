//! The expiry times of keys, by the state's clock. The code calls an expiry time an "end".
//!
//! Invariants:
//!
//! - Each expiry time is in both indexes, `by_key` and `by_time`.
//! - Only a live key without a session can have an expiry time. An expired key stays live until a
//!   log entry deletes it.

use bytes::Bytes;
use imbl::{OrdMap, OrdSet};

/// Approximate bytes of memory per expiry time, excluding the key.
const END_BYTES: usize = 160;

/// Expiry times, indexed by key and by time.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Ends {
    by_key: OrdMap<Bytes, u64>,
    by_time: OrdSet<(u64, Bytes)>,
    /// Approximate memory use, in bytes.
    pub memory: u64,
}

impl Ends {
    pub fn get(&self, key: &[u8]) -> Option<u64> {
        self.by_key.get(key).copied()
    }

    pub fn len(&self) -> usize {
        self.by_key.len()
    }

    /// Returns the earliest expiry time, with its key.
    pub fn first(&self) -> Option<&(u64, Bytes)> {
        self.by_time.get_min()
    }

    /// Returns all expiry times in key order.
    pub fn iter(&self) -> impl Iterator<Item = (&Bytes, u64)> + Send {
        self.by_key.iter().map(|(key, end_ms)| (key, *end_ms))
    }

    /// Sets or clears a key's expiry time, and returns the previous expiry time.
    pub fn set(&mut self, key: &[u8], end_ms: Option<u64>) -> Option<u64> {
        let bytes = (END_BYTES + key.len()) as u64;
        let before = self.by_key.remove_with_key(key).map(|(key, before_ms)| {
            self.by_time.remove(&(before_ms, key));
            self.memory -= bytes;
            before_ms
        });
        if let Some(end_ms) = end_ms {
            // Copy the key: a slice of a message would keep the whole message in memory.
            let key = Bytes::copy_from_slice(key);
            self.by_key.insert(key.clone(), end_ms);
            self.by_time.insert((end_ms, key));
            self.memory += bytes;
        }
        before
    }
}
