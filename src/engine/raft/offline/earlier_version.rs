//! Reads the data of an earlier version before a start changes it.
//!
//! Versions before 0.10 empty the lock file at each start, and later ones leave their version in
//! it. That shows which ran last, even after a downgrade.

use std::{fs, path::Path};

use ringfence_core::{State, levels::LEVEL_HOLDERS, query::Stats};

use super::restore::file_copy::FileCopy;
use crate::storage::paths::Paths;

/// Returns the state in a data directory that a version before 0.10 has run last. Returns `None`
/// for any other directory, and for one that can't be read. This call blocks, and writes nothing.
pub fn state(directory: &Path) -> Option<State> {
    if fs::metadata(Paths::new(directory).lock()).is_ok_and(|lock| lock.len() > 0) {
        return None;
    }
    let state = FileCopy::open(directory)?.replay(false)?.state;
    // A copy of a directory may lack the lock file, but those versions can't run this level.
    (state.read(&Stats).ok()?.level < LEVEL_HOLDERS).then_some(state)
}
