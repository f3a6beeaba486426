//! The error with which a member stops if other data has taken the place of its own.

use std::{io, path::PathBuf};

/// A path no longer leads to the member's own data.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{path}: {what} while this member ran. The member has changed no data there", path = .path.display())]
pub struct Displaced {
    pub path: PathBuf,
    pub what: &'static str,
}

impl From<Displaced> for io::Error {
    fn from(displaced: Displaced) -> Self {
        Self::other(displaced)
    }
}
