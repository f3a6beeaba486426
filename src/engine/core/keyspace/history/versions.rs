//! The older versions of one key, the oldest first.
//!
//! Most keys have few of them, and one that is written all the time has a hundred thousand. A list
//! that shares its parts with its clones takes kibibytes however short it is, and one that doesn't
//! is copied as a whole: so the short ones are the latter.

use std::collections::VecDeque;

use imbl::Vector;

use super::PastVersion;
use crate::command::Revision;

/// A longer list shares its parts: copying this one takes a microsecond.
const SHORT_MAX: usize = 256;

/// See the module.
#[derive(Clone, Debug)]
pub(in crate::keyspace) enum Versions {
    Short(VecDeque<PastVersion>),
    Long(Box<Vector<PastVersion>>),
}

impl From<PastVersion> for Versions {
    fn from(version: PastVersion) -> Self {
        Self::Short(VecDeque::from([version]))
    }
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

    /// Where the version of a revision is, or would be.
    pub fn find(&self, revision: Revision) -> Result<usize, usize> {
        match self {
            Self::Short(versions) => versions.binary_search_by_key(&revision, PastVersion::mod_revision),
            Self::Long(versions) => versions.binary_search_by_key(&revision, PastVersion::mod_revision),
        }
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
