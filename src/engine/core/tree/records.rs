//! Stores the node metadata that a key's version has no fields for.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use imbl::OrdMap;

use super::acl::Acl;
use super::command::Lifetime;
use super::path::{ROOT_KEY, before_last_slash, is_valid_path, path_of};
use crate::ids::Revision;
use crate::keyspace::span::below;
use crate::keyspace::version::KeyVersion;
use crate::keyspace::{Keyspace, name as readable};
use crate::limits::CONTAINER_END_MS;

/// The approximate memory overhead of one record or one shared ACL, in bytes. It excludes the
/// record's key and the ACL's entries.
const RECORD_BYTES: usize = 192;

/// A node's metadata that isn't stored with its key. See [`super::Stat`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeRecord {
    /// How many children were ever created.
    pub creates: u64,
    /// The revision that last created or deleted a child.
    pub children_revision: Revision,
    /// The node's creation time. The node's key stores only the time of the last change.
    pub created_wall_ms: u64,
    /// If the node's data was imported, the time at which the source system last set the data. If
    /// this is 0, the time at which the key was last written is used instead.
    pub imported_wall_ms: u64,
    /// The node's data version minus the number of times that its key was overwritten, in wrapping
    /// arithmetic.
    pub version_ahead: u32,
    /// How often the ACL was set.
    pub acl_version: u32,
    /// The ACL.
    pub acl: Acl,
    /// When the node is deleted automatically.
    pub lifetime: Lifetime,
    /// Whether the data is null rather than empty.
    pub is_null: bool,
}

impl NodeRecord {
    /// Derives a default record from a node's key, for a node that has no stored record.
    pub(super) fn implied<B>(key: &KeyVersion<B>) -> Self {
        let lifetime = if key.session.is_some() { Lifetime::Ephemeral } else { Lifetime::Persistent };
        Self { children_revision: key.create_revision, created_wall_ms: key.wall_ms, lifetime, ..Self::default() }
    }
}

/// A node's record, together with the node's number of children. Snapshots don't store that number,
/// so a restore counts the children again.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counted {
    pub record: NodeRecord,
    pub children: u64,
}

impl Counted {
    /// Returns the time after which the node expires if nothing changes, or `None` if the node
    /// doesn't expire.
    pub fn ends_after_ms(&self) -> Option<u64> {
        match self.record.lifetime {
            _ if self.children > 0 => None,
            Lifetime::Container if self.record.creates > 0 => Some(CONTAINER_END_MS),
            Lifetime::ContainerMs(after_ms) if self.record.creates > 0 => Some(after_ms),
            Lifetime::TtlMs(ttl_ms) => Some(ttl_ms),
            _ => None,
        }
    }
}

/// All records, by key.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Records {
    by_key: OrdMap<Bytes, Arc<Counted>>,
    /// The distinct ACLs, each with the number of records that use it. Records with equal ACLs
    /// share one allocation.
    acls: OrdMap<Acl, u64>,
    /// The number of nodes, excluding the root.
    pub descendants: u64,
    /// Approximate memory use, in bytes. A shared ACL counts once for each record that uses it,
    /// since a snapshot stores a copy of the ACL with each record.
    pub memory: u64,
}

impl Records {
    pub fn is_founded(&self) -> bool {
        !self.by_key.is_empty()
    }

    /// Whether the key is reserved for a node.
    #[inline]
    pub fn reserves(&self, key: &[u8]) -> bool {
        self.is_founded() && path_of(key).is_some()
    }

    pub fn get(&self, key: &[u8]) -> Option<&Counted> {
        self.by_key.get(key).map(|counted| &**counted)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&Bytes, &Counted)> + Send {
        self.by_key.iter().map(|(key, counted)| (key, &**counted))
    }

    pub fn set(&mut self, key: &[u8], mut counted: Counted) {
        self.share(&mut counted.record.acl);
        self.descendants += counted.children;
        if let Some(stored) = self.by_key.get_mut(key) {
            let before = std::mem::replace(Arc::make_mut(stored), counted);
            self.release(&before);
        } else {
            self.memory += (RECORD_BYTES + key.len()) as u64;
            self.by_key.insert(Bytes::copy_from_slice(key), Arc::new(counted));
        }
    }

    /// Removes a record, and returns its ACL.
    pub fn remove(&mut self, key: &[u8]) -> Acl {
        let Some(before) = self.by_key.remove(key) else { return Acl::default() };
        self.memory -= (RECORD_BYTES + key.len()) as u64;
        self.release(&before);
        before.record.acl.clone()
    }

    /// Updates the parent's record after a child was deleted. Returns `None` if the parent has
    /// already been deleted.
    pub fn child_deleted(&mut self, parent: &[u8], revision: Revision) -> Option<&Counted> {
        let parent = Arc::make_mut(self.by_key.get_mut(parent)?);
        parent.children -= 1;
        parent.record.children_revision = revision;
        self.descendants -= 1;
        Some(parent)
    }

    fn share(&mut self, acl: &mut Acl) {
        if acl.is_open() {
            return;
        }
        match self.acls.get_key_value(acl) {
            Some((shared, _)) => *acl = shared.clone(),
            None => self.memory += RECORD_BYTES as u64,
        }
        self.memory += acl.bytes() as u64;
        *self.acls.entry(acl.clone()).or_insert(0) += 1;
    }

    fn release(&mut self, Counted { record, children }: &Counted) {
        self.descendants -= children;
        let Some(users) = self.acls.get_mut(&record.acl) else { return };
        *users -= 1;
        self.memory -= record.acl.bytes() as u64;
        if *users == 0 {
            self.acls.remove(&record.acl);
            self.memory -= RECORD_BYTES as u64;
        }
    }

    /// Returns a copy of the records, in which each node's number of children is recounted from the
    /// keyspace.
    ///
    /// # Errors
    /// If the records and keys don't form a valid tree.
    pub fn recounted(&self, keyspace: &Keyspace) -> Result<Self, String> {
        let mut recounted = Self::default();
        if !self.is_founded() {
            return Ok(recounted);
        }
        let wrong = |key: &[u8], what: &str| Err(format!("node {} {what}", readable(key)));
        let mut parents = BTreeMap::from([(ROOT_KEY, 0)]);
        for version in keyspace.scan(&below(ROOT_KEY)) {
            if version.is_claim() || !path_of(version.key()).is_some_and(|path| path != b"/" && is_valid_path(path)) {
                return wrong(version.key(), "is a claim, or has an invalid path");
            }
            *parents.entry(before_last_slash(version.key()).unwrap_or_default()).or_insert(0) += 1;
        }
        for (key, Counted { record, .. }) in self.iter() {
            let (version, children) = (keyspace.get(key), parents.remove(&key[..]).unwrap_or(0));
            let is_bound = version.is_some_and(|version| version.session().is_some());
            if path_of(key).is_none() || (version.is_none() && key != ROOT_KEY) {
                return wrong(key, "has no key in the tree");
            }
            if is_bound != (record.lifetime == Lifetime::Ephemeral) || (is_bound && children > 0) {
                return wrong(key, "has a session, lifetime and children that contradict each other");
            }
            recounted.set(key, Counted { record: record.clone(), children });
        }
        parents.into_keys().next().map_or(Ok(recounted), |key| wrong(key, "has no record"))
    }

    /// Checks the tree's invariants, except those about nodes' expiry times.
    pub fn verify(&self, keyspace: &Keyspace) -> Result<(), String> {
        let Self { by_key, acls, descendants, memory } = self.recounted(keyspace)?;
        let is_same = by_key.iter().eq(&self.by_key) && acls.iter().eq(&self.acls);
        if is_same && (descendants, memory) == (self.descendants, self.memory) {
            return Ok(());
        }
        Err("the tree's children, ACLs or memory are miscounted".to_owned())
    }
}
