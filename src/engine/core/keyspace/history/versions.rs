//! The past versions of one key, oldest first.
//!
//! Most keys have few versions, but a frequently written key may have a hundred thousand. A
//! persistent vector takes several KiB even when it is short. A plain vector is small, but must be
//! copied whole on the first write after the state was cloned. So short lists use plain vectors,
//! and long lists use persistent vectors.

use std::collections::VecDeque;

use imbl::Vector;

use super::PastVersion;
use crate::command::Revision;

/// Maximum length of a plain list. Copying a list of this length takes a microsecond.
const SHORT_MAX: usize = 256;

/// One key's past versions, in a plain or a persistent list.
#[derive(Clone, Debug)]
pub(crate) enum Versions {
    Short(VecDeque<PastVersion>),
    Long(Box<Vector<PastVersion>>),
}

impl Versions {
    pub fn len(&self) -> usize {
        match self {
            Self::Short(versions) => versions.len(),
            Self::Long(versions) => versions.len(),
        }
    }

    pub fn get(&self, index: usize) -> Option<&PastVersion> {
        match self {
            Self::Short(versions) => versions.get(index),
            Self::Long(versions) => versions.get(index),
        }
    }

    pub fn get_mut(&mut self, index: usize) -> Option<&mut PastVersion> {
        match self {
            Self::Short(versions) => versions.get_mut(index),
            Self::Long(versions) => versions.get_mut(index),
        }
    }

    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &PastVersion> + Send {
        (0..self.len()).filter_map(|index| self.get(index))
    }

    /// Returns `Ok` with the index of the version that has this revision, or `Err` with the index
    /// at which such a version would be inserted.
    pub fn find(&self, revision: Revision) -> Result<usize, usize> {
        match self {
            Self::Short(versions) => versions.binary_search_by_key(&revision, PastVersion::mod_revision),
            Self::Long(versions) => versions.binary_search_by_key(&revision, PastVersion::mod_revision),
        }
    }

    /// Returns the newest version before `revision`, with its index. A right `guess` saves the
    /// search, which is slow in a long list.
    pub fn before(&self, revision: Revision, guess: Option<usize>) -> Option<(usize, &PastVersion)> {
        let earlier = |index| Some((index, self.get(index).filter(|version| version.mod_revision() < revision)?));
        guess.and_then(earlier).filter(|(index, _)| earlier(index + 1).is_none()).or_else(|| {
            let (Ok(index) | Err(index)) = self.find(revision);
            earlier(index.checked_sub(1)?)
        })
    }

    pub fn push(&mut self, version: PastVersion) {
        if let Self::Short(versions) = self
            && versions.len() == SHORT_MAX
        {
            *self = Self::Long(Box::new(versions.drain(..).collect()));
        }
        match self {
            Self::Short(versions) => versions.push_back(version),
            Self::Long(versions) => versions.push_back(version),
        }
    }

    pub fn pop_oldest(&mut self) {
        match self {
            Self::Short(versions) => drop(versions.pop_front()),
            Self::Long(versions) => drop(versions.pop_front()),
        }
    }
}
