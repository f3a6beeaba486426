//! The keyspace's invariants, checked one by one.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use super::{Keyspace, PackedVersion, PastVersion, Unreadable, name};
use crate::command::Revision;

impl Keyspace {
    /// Checks the module's invariants. O(n log n).
    ///
    /// # Errors
    /// A description of the broken invariant.
    pub fn verify(&self) -> Result<(), String> {
        if self.compacted > self.revision {
            return Err(format!("compacted {} is above revision {}", self.compacted, self.revision));
        }
        let (mut bytes, mut live) = (0_u64, 0);
        let mut later = 0;
        let mut before: Option<&PastVersion> = None;
        for versions in self.history.keys() {
            for version in versions.iter() {
                bytes += version.size() as u64;
                later += usize::from(version.mod_revision() > self.compacted);
                self.verify_version(version, before)?;
                before = Some(version);
            }
        }
        for version in &self.live {
            bytes += version.size() as u64;
            live += version.memory();
            later += usize::from(version.mod_revision() > self.compacted);
            self.verify_version(&version.clone().into(), self.history.newest(version.key()))?;
            if version.is_deleted() {
                return Err(format!("live key {} is not its newest version", name(version.key())));
            }
        }
        if live != self.live_memory {
            return Err(format!("live keys take {live} bytes of memory, counted as {}", self.live_memory));
        }
        self.verify_authors()?;
        let listed = self.verify_revisions()?;
        if listed != later || bytes != self.bytes {
            return Err(format!("{listed} versions in revisions for {later}, {bytes} bytes for {}", self.bytes));
        }
        Ok(())
    }

    fn verify_authors(&self) -> Result<(), String> {
        let past = self.history.keys().flat_map(|versions| versions.iter()).filter_map(PastVersion::author);
        let mut counts = BTreeMap::new();
        for author in past.chain(self.live.iter().filter_map(PackedVersion::author)) {
            *counts.entry(author).or_default() += 1;
        }
        self.authors.verify(&counts)
    }

    fn verify_revisions(&self) -> Result<usize, String> {
        let mut listed = 0;
        let mut newest = self.compacted;
        for changed in self.history.revisions_from(0) {
            let (mut keys, revision) = (BTreeSet::new(), changed.revision());
            if revision <= newest {
                return Err(format!("revision {revision} comes after revision {newest}"));
            }
            newest = revision;
            for version in changed.versions() {
                let known = self.version_at(version.key(), revision);
                let same = known.is_some_and(|known| known.is(version));
                if version.mod_revision() != revision || !same || !keys.insert(version.key()) {
                    return Err(format!("key {} is wrongly listed in revision {revision}", name(version.key())));
                }
            }
            listed += changed.versions().len();
        }
        Ok(listed)
    }

    fn verify_version(&self, version: &PastVersion, before: Option<&PastVersion>) -> Result<(), String> {
        let read = |version: &PastVersion| {
            self.history.read(version).map_err(|unreadable: Unreadable| io::Error::from(unreadable).to_string())
        };
        let (key, whole) = (version.key(), read(version)?);
        let (fields, revision) = (whole.fields(), version.mod_revision());
        let what = || format!("key {} in revision {revision}", name(key));
        let before = before.filter(|before| before.key() == key);
        if revision == 0 || revision > self.revision || before.is_some_and(|before| before.mod_revision() >= revision) {
            return Err(format!("{}: revision out of place", what()));
        }
        if revision <= self.compacted && (fields.deleted || before.is_some()) {
            return Err(format!("{}: should have been compacted", what()));
        }
        let alive_before = before.filter(|before| !before.is_deleted()).map(read).transpose()?;
        let follows = match alive_before.as_ref().map(PackedVersion::fields) {
            alive if fields.deleted => alive.is_some(),
            // The version either continues the previous version's count, or recreates the key.
            Some(before) => {
                let goes_on = (before.create_revision, before.version.saturating_add(1));
                [goes_on, (revision, 1)].contains(&(fields.create_revision, fields.version))
            }
            None if revision > self.compacted => (fields.create_revision, fields.version) == (revision, 1),
            None => fields.create_revision <= revision && fields.version >= 1,
        };
        if !follows {
            return Err(format!("{}: does not follow from the version before", what()));
        }
        let last = self.version_at(key, Revision::MAX).is_some_and(|newest| newest.mod_revision() == revision);
        if last && self.live.contains(key) == fields.deleted {
            return Err(format!("{}: newest version and live keys disagree", what()));
        }
        Ok(())
    }
}
