//! Remembers scripts by their hashes.
//!
//! Behind a load balancer, a client's `SCRIPT LOAD` and `EVALSHA` can reach different members. So
//! the cluster also keeps each loaded script for a day.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use parking_lot::Mutex;
use ringfence_core::State;
use sha1::{Digest as _, Sha1};

use crate::limits::{SCRIPT_BYTES_MAX, SCRIPT_CACHE_BYTES_MAX};

/// The prefix of the keys of loaded scripts.
pub const SCRIPTS: &str = "redis/script/";
/// The approximate memory overhead of a cached script, beyond its source.
const ENTRY_BYTES: usize = 256;

pub fn hash_of(source: &[u8]) -> String {
    Sha1::digest(source).iter().map(|byte| format!("{byte:02x}")).collect()
}

pub fn key_of_script(hash: &str) -> Bytes {
    format!("{SCRIPTS}{hash}").into()
}

#[derive(Default)]
pub struct Scripts(Mutex<Cache>);

#[derive(Default)]
struct Cache {
    sources: BTreeMap<String, Bytes>,
    oldest_first: VecDeque<String>,
    bytes: usize,
}

impl Scripts {
    /// Caches a script, and returns its hash.
    pub fn add(&self, source: &Bytes) -> String {
        let (hash, mut cache) = (hash_of(source), self.0.lock());
        if source.len() <= SCRIPT_BYTES_MAX && !cache.sources.contains_key(&hash) {
            cache.sources.insert(hash.clone(), source.clone());
            cache.oldest_first.push_back(hash.clone());
            cache.bytes += ENTRY_BYTES + source.len();
        }
        while cache.bytes > SCRIPT_CACHE_BYTES_MAX
            && let Some(oldest) = cache.oldest_first.pop_front()
        {
            cache.bytes -= cache.sources.remove(&oldest).map_or(0, |source| ENTRY_BYTES + source.len());
        }
        hash
    }

    pub fn get(&self, hash: &str) -> Option<Bytes> {
        self.0.lock().sources.get(hash).cloned()
    }

    /// Loads a script that another member has stored in the state, and caches it. The source must
    /// match the hash, because any client with write permission could have stored something else
    /// under that key.
    pub fn fetch(&self, hash: &str, state: &State) -> Option<Bytes> {
        let stored = state.key_ref(&key_of_script(hash)).filter(|stored| stored.value.len() <= SCRIPT_BYTES_MAX)?;
        let source = Bytes::copy_from_slice(stored.value);
        (self.add(&source) == hash).then_some(source)
    }

    pub fn clear(&self) {
        *self.0.lock() = Cache::default();
    }
}
