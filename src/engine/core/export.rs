//! The parts of a state, for files that have keys in a form of their own.

use bytes::Bytes;

use crate::claims::claim_key;
use crate::keyspace::{Keyspace, PackedVersion};
use crate::snapshot::Claim;
use crate::state::State;
use crate::version::KeyVersion;

/// All living keys of a state, the one that was written first in front. Keys of one revision are in
/// their own order. Shares their memory with the state, and takes 16 bytes more for each.
#[derive(Clone, Debug)]
pub struct KeysByRevision(Vec<PackedVersion>);

impl State {
    /// See [`KeysByRevision`]. Sorts all keys.
    pub fn keys_by_revision(&self) -> KeysByRevision {
        let mut keys: Vec<PackedVersion> = self.keyspace.live().cloned().collect();
        keys.sort_by_key(PackedVersion::mod_revision);
        KeysByRevision(keys)
    }

    /// All but the keys and the instance id. Only the [records](State::records) of such a state are
    /// of use.
    #[must_use]
    pub fn without_keys(&self) -> Self {
        Self { keyspace: Keyspace::at(self.keyspace.revision, self.keyspace.compacted), instance: 0, ..self.clone() }
    }
}

impl Claim {
    /// The claim's key, however it is named.
    pub fn own_key(&self) -> Bytes {
        if self.key.is_empty() { claim_key(&self.name, self.session, &self.suffix) } else { self.key.clone() }
    }
}

impl KeysByRevision {
    /// Number of keys.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// There is no key.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// One of them.
    pub fn get(&self, index: usize) -> Option<KeyVersion<&[u8]>> {
        self.0.get(index).map(PackedVersion::fields)
    }

    /// The place of a key among those of its revision.
    pub fn place_in_revision(&self, index: usize) -> usize {
        let Some(revision) = self.0.get(index).map(PackedVersion::mod_revision) else { return 0 };
        let is_alike = |before: &usize| self.0[*before].mod_revision() == revision;
        // Most revisions write one key.
        match index.checked_sub(1).filter(is_alike) {
            None => 0,
            Some(_) => index - self.0.partition_point(|version| version.mod_revision() < revision),
        }
    }
}
