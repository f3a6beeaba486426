//! The temporary data directory of `--dev`, which is removed when the server exits.
//!
//! A killed process can't remove its directory. So each server keeps a file in its directory
//! locked, and the next `--dev` server removes every directory whose file is unlocked.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

/// The prefix of the directories' names.
const PREFIX: &str = "ringfence-dev-";
/// The prefix that a new directory has until its owner file is locked. The different prefix keeps
/// another starting server from removing the directory as abandoned.
const UNLOCKED: &str = "ringfence-new-";
/// The name of the file that the directory's owner keeps locked.
const OWNER: &str = "owner";

/// This process's temporary directory. Dropping this value removes the directory.
#[derive(Debug)]
pub struct DevData {
    path: PathBuf,
    /// Held as long as the directory is used.
    _owner: File,
}

/// Whether a data directory is a [`DevData`].
pub fn is_temporary(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(PREFIX)) && path.join(OWNER).exists()
}

impl DevData {
    /// Creates a directory in `parent`, and removes the directories that dead processes have left
    /// there.
    ///
    /// # Errors
    /// If the directory can't be created. Failed removals are ignored.
    pub fn within(parent: &Path) -> io::Result<Self> {
        sweep(parent);
        let made = tempfile::Builder::new().prefix(UNLOCKED).tempdir_in(parent)?;
        let owner = File::create(made.path().join(OWNER))?;
        owner.try_lock()?;
        let name = made.path().file_name().unwrap_or_default().to_string_lossy().replacen(UNLOCKED, PREFIX, 1);
        let path = parent.join(name);
        fs::rename(made.path(), &path)?;
        // The directory was renamed, so `tempfile` must not try to remove it.
        let _ = made.keep();
        Ok(Self { path, _owner: owner })
    }

    /// The directory's path.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for DevData {
    fn drop(&mut self) {
        // If this fails, the next `--dev` server removes the directory.
        let _ = fs::remove_dir_all(&self.path);
    }
}

fn sweep(parent: &Path) {
    let Ok(entries) = fs::read_dir(parent) else { return };
    for entry in entries.flatten() {
        // Don't follow symbolic links.
        let directory = entry.file_type().is_ok_and(|kind| kind.is_dir());
        if !directory || !entry.file_name().to_string_lossy().starts_with(PREFIX) {
            continue;
        }
        // This skips other users' directories, whose owner file can't be opened, and running
        // servers' directories, whose owner file can't be locked. Hold the lock during the removal,
        // so that two starting servers don't both remove the directory.
        let Ok(owner) = File::open(entry.path().join(OWNER)) else { continue };
        if owner.try_lock().is_ok() {
            let _ = fs::remove_dir_all(entry.path());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(parent: &Path) -> Vec<String> {
        let entries = fs::read_dir(parent).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
        let mut names: Vec<_> = entries.collect();
        names.sort();
        names
    }

    /// Creates a directory like one that a killed process leaves: its owner file exists, but isn't
    /// locked.
    fn left_behind(parent: &Path, name: &str) {
        fs::create_dir_all(parent.join(name).join("log")).unwrap();
        fs::write(parent.join(name).join(OWNER), "").unwrap();
        fs::write(parent.join(name).join("log/db"), "data").unwrap();
    }

    #[test]
    fn a_directory_is_removed_on_drop_and_not_before() {
        let parent = tempfile::tempdir().unwrap();
        let one = DevData::within(parent.path()).unwrap();
        fs::write(one.path().join("data"), "data").unwrap();
        let other = DevData::within(parent.path()).unwrap();
        assert!(one.path().join("data").exists());
        assert_eq!(names(parent.path()).len(), 2);
        drop((one, other));
        assert!(names(parent.path()).is_empty());
    }

    #[test]
    fn the_next_start_removes_only_directories_of_killed_processes() {
        let parent = tempfile::tempdir().unwrap();
        left_behind(parent.path(), "ringfence-dev-killed");
        left_behind(parent.path(), "something-else");
        // This directory has our prefix but no owner file, so it must stay.
        fs::create_dir(parent.path().join("ringfence-dev-foreign")).unwrap();
        let elsewhere = tempfile::tempdir().unwrap();
        left_behind(elsewhere.path(), "linked");
        std::os::unix::fs::symlink(elsewhere.path().join("linked"), parent.path().join("ringfence-dev-link")).unwrap();

        let data = DevData::within(parent.path()).unwrap();
        let own = data.path().file_name().unwrap().to_str().unwrap().to_owned();
        let mut expected =
            vec![own, "ringfence-dev-foreign".into(), "ringfence-dev-link".into(), "something-else".into()];
        expected.sort();
        assert_eq!(names(parent.path()), expected);
        assert!(elsewhere.path().join("linked/log/db").exists());
    }
}
