//! The purges that admins have ordered. Members pass the whole list to each other, so one that was
//! away learns it with its first report. Merging lists in any order gives the same purges.

use bytes::Bytes;
use prost::Message as _;
use ringfence_core::Revision;
use ringfence_proto::peer::Purge;
use xxhash_rust::xxh3::xxh3_64;

/// Maximum size of the list: about 2000 purges. Beyond it, the oldest one becomes a purge of all
/// keys, which erases more than was ordered, but never less.
const BYTES_MAX: usize = 256 << 10;
const PURGE_BYTES: usize = 96;

/// Newest first. No purge includes another.
#[derive(Clone, Debug, Default)]
pub struct Purges {
    list: Vec<Purge>,
    digest: u64,
}

impl Purges {
    /// Returns whether the list has changed.
    pub fn add(&mut self, purges: &[Purge]) -> bool {
        if purges.is_empty() || purges == self.list {
            return false;
        }
        for purge in purges {
            if !self.list.iter().any(|known| includes(known, purge)) {
                self.list.retain(|known| !includes(purge, known));
                // Copy the key: a slice of a message would keep the whole message in memory.
                self.list.push(Purge { key: Bytes::copy_from_slice(&purge.key), ..*purge });
            }
        }
        self.list.sort_by(|one, other| (other.revision, &other.key).cmp(&(one.revision, &one.key)));
        let mut bytes = 0;
        let excess = self.list.iter().find(|purge| {
            bytes += PURGE_BYTES + purge.key.len();
            bytes > BYTES_MAX
        });
        if let Some(revision) = excess.map(|purge| purge.revision) {
            self.list.retain(|purge| purge.revision > revision);
            self.list.push(Purge { key: Bytes::new(), prefix: true, revision });
        }
        let digest = self.list.iter().fold(0, |digest, purge| digest ^ xxh3_64(&purge.encode_to_vec()));
        std::mem::replace(&mut self.digest, digest) != digest
    }

    /// Whether the value of this key that ended at this revision must be erased.
    pub fn cover(&self, key: &[u8], ended: Revision) -> bool {
        self.list.iter().take_while(|purge| ended <= purge.revision).any(|purge| selects(purge, key))
    }

    pub fn list(&self) -> &[Purge] {
        &self.list
    }

    pub fn digest(&self) -> u64 {
        self.digest
    }
}

fn selects(purge: &Purge, key: &[u8]) -> bool {
    if purge.prefix { key.starts_with(&purge.key) } else { *key == purge.key }
}

fn includes(wide: &Purge, narrow: &Purge) -> bool {
    wide.revision >= narrow.revision && (wide.prefix || !narrow.prefix) && selects(wide, &narrow.key)
}
