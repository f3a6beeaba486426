//! The authors of all versions that the keyspace keeps.
//!
//! Many versions share an author, so each version stores only a small number. The numbers aren't
//! replicated: a member that restores a snapshot assigns new ones.
//!
//! Invariant: an author is listed exactly as long as a live or past version has its number.

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::sync::Arc;

use imbl::OrdMap;

use crate::author::Author;

/// The memory of one listed author, apart from its user's name.
const AUTHOR_BYTES: u64 = 192;

pub(crate) type AuthorId = NonZeroU64;

#[derive(Clone, Debug, Default)]
pub(crate) struct Authors {
    ids: OrdMap<Arc<Author>, AuthorId>,
    listed: OrdMap<AuthorId, Listed>,
    /// The memory of the clients among the authors, in bytes.
    pub memory: u64,
}

#[derive(Clone, Debug)]
struct Listed {
    author: Arc<Author>,
    versions: u64,
}

impl Authors {
    pub fn get(&self, id: AuthorId) -> Option<&Author> {
        self.listed.get(&id).map(|listed| &*listed.author)
    }

    pub fn shared(&self, id: AuthorId) -> Option<&Arc<Author>> {
        self.listed.get(&id).map(|listed| &listed.author)
    }

    /// Returns the author's number, or the one that [`Self::add`] may give it.
    pub fn id_for(&self, author: &Author) -> AuthorId {
        let next = || self.listed.get_max().map_or(AuthorId::MIN, |(last, _)| last.saturating_add(1));
        self.ids.get(author).copied().unwrap_or_else(next)
    }

    /// Counts new versions of an author. `id` must be the latest result of [`Self::id_for`].
    pub fn add(&mut self, id: AuthorId, author: &Author, versions: u64) {
        if let Some(listed) = self.listed.get_mut(&id) {
            debug_assert_eq!(*listed.author, *author, "two authors have one number");
            listed.versions += versions;
            return;
        }
        self.memory += memory(author);
        let author = Arc::new(author.clone());
        self.ids.insert(author.clone(), id);
        self.listed.insert(id, Listed { author, versions });
    }

    /// Stops counting a version that was discarded.
    pub fn release(&mut self, id: AuthorId) {
        let listed = self.listed.get_mut(&id);
        debug_assert!(listed.is_some(), "a version has outlived its author");
        let Some(listed) = listed else { return };
        listed.versions -= 1;
        if listed.versions == 0
            && let Some(Listed { author, .. }) = self.listed.remove(&id)
        {
            self.memory -= memory(&author);
            self.ids.remove(&*author);
        }
    }

    /// Checks the invariant, given each number's count of versions.
    pub fn verify(&self, counts: &BTreeMap<AuthorId, u64>) -> Result<(), String> {
        let counted = self.listed.iter().map(|(id, listed)| (id, &listed.versions));
        let is_indexed = self.listed.iter().all(|(id, listed)| self.ids.get(&*listed.author) == Some(id));
        let bytes: u64 = self.ids.keys().map(|author| memory(author)).sum();
        match counted.eq(counts) && is_indexed && self.ids.len() == counts.len() && bytes == self.memory {
            true => Ok(()),
            false => Err("the list of authors doesn't match the versions".to_owned()),
        }
    }
}

fn memory(author: &Author) -> u64 {
    author.writer().map_or(0, |writer| AUTHOR_BYTES + writer.user.len() as u64)
}
