//! Chooses the data directory. Normally that is the configured path with quotes removed and `~`
//! expanded. But if the literal path already contains data, the literal path is used.
//!
//! Earlier releases took paths literally: `"/data"` included the quotes, and `~/rf` was inside a
//! directory named `~`. After an upgrade, such a member must still find its data.

use std::{
    fs,
    path::{Path, PathBuf},
};

use super::{super::source::Value, Reader};

impl Reader<'_> {
    /// The data directory, as an absolute path.
    pub fn data_dir(&mut self) -> Option<PathBuf> {
        let old = self.values.typed("data_dir").map(absolute).filter(|old| holds_data(old));
        if old.is_some() && matches!(self.values.get("data_dir"), Some((Value::Unclear { .. }, _))) {
            return old;
        }
        let meant = absolute(self.text("data_dir", "a directory")?);
        match old {
            None => Some(meant),
            Some(old) if is_same(&old, &meant) => Some(meant),
            Some(old) if holds_data(&meant) => {
                let (old, meant) = (old.display(), meant.display());
                let what = format!(
                    "may mean {meant:?} or, as earlier versions read it, {old:?}, and both hold data; move the unwanted directory \
             away, and write the name without quotes, spaces, ~ or $"
                );
                self.bad("data_dir", what);
                None
            }
            Some(old) => Some(old),
        }
    }
}

/// Resolves a path against the working directory.
fn absolute(path: &str) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| PathBuf::from(path))
}

fn holds_data(directory: &Path) -> bool {
    ["log", "snapshots"].iter().any(|part| directory.join(part).exists())
}

fn is_same(one: &Path, other: &Path) -> bool {
    matches!((fs::canonicalize(one), fs::canonicalize(other)), (Ok(one), Ok(other)) if one == other)
}
