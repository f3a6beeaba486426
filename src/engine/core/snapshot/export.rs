//! Exports a state's keys separately from the rest of the state, for file formats that have their
//! own encoding for keys.

use bytes::Bytes;

use crate::claims::keys::claim_key;
use crate::keyspace::version::KeyVersion;
use crate::keyspace::{Keyspace, PackedVersion};
use crate::snapshot::Claim;
use crate::state::State;

/// All live keys, ordered by mod revision and then by key. The list shares the keys' memory with
/// the state, so it needs only 16 more bytes per key.
#[derive(Clone, Debug)]
pub struct KeysByRevision(Vec<PackedVersion>);

impl State {
    /// Sorts all live keys into a [`KeysByRevision`].
    pub fn keys_by_revision(&self) -> KeysByRevision {
        let mut keys: Vec<PackedVersion> = self.keyspace.live().cloned().collect();
        keys.sort_by_key(PackedVersion::mod_revision);
        KeysByRevision(keys)
    }

    /// Returns a copy of the state without its keys and instance id. The copy breaks the
    /// invariants, so use it only to get its [records](State::records).
    #[must_use]
    pub fn without_keys(&self) -> Self {
        Self { keyspace: Keyspace::at(self.keyspace.revision, self.keyspace.compacted), instance: 0, ..self.clone() }
    }
}

impl Claim {
    /// Returns the claim's key. If the record stores no key, builds the default key from the name,
    /// session and suffix.
    pub fn own_key(&self) -> Bytes {
        if self.key.is_empty() { claim_key(&self.name, self.session, &self.suffix) } else { self.key.clone() }
    }
}

impl KeysByRevision {
    /// Number of keys.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether there are no keys.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the key at this index.
    pub fn get(&self, index: usize) -> Option<KeyVersion<&[u8]>> {
        self.0.get(index).map(PackedVersion::fields)
    }

    /// Returns the position of the key at `index` among the keys that have the same mod revision.
    pub fn place_in_revision(&self, index: usize) -> usize {
        let Some(revision) = self.0.get(index).map(PackedVersion::mod_revision) else { return 0 };
        let is_alike = |before: &usize| self.0[*before].mod_revision() == revision;
        // Fast path: most revisions write only one key, so check the previous key before searching.
        match index.checked_sub(1).filter(is_alike) {
            None => 0,
            Some(_) => index - self.0.partition_point(|version| version.mod_revision() < revision),
        }
    }
}
