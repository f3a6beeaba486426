//! Checks that all of a log's files exist, both at the start and while the engine runs, and that a
//! start reads them from the disk.
//!
//! On its first start, a member creates the database, makes it durable, and only then creates the
//! sync marker. So even after a crash, a marker proves that the database once existed.

use std::{
    fs,
    io::{self, ErrorKind},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use super::{
    Flaw, beside,
    sync_marker::{self, Marked},
    tail,
};
use crate::storage::snapshots::files::reload;

/// Returns `None` only if the file doesn't exist. `Path::is_file` hides the disk's errors too.
fn look_up(file: &Path) -> io::Result<Option<fs::Metadata>> {
    match fs::metadata(file) {
        Ok(found) => Ok(Some(found)),
        Err(error) if is_gone(&error) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Like [`Path::exists`], but returns the disk's errors.
pub fn exists(file: &Path) -> io::Result<bool> {
    Ok(look_up(file)?.is_some())
}

fn is_gone(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory)
}

/// Checks that a file exists and has at least `bytes_min` bytes. `proof` goes into the error
/// message, and says why the file should exist.
fn expect(file: PathBuf, bytes_min: u64, proof: &str) -> io::Result<()> {
    let state = match look_up(&file)?.map(|found| found.len()) {
        Some(bytes) if bytes >= bytes_min => return Ok(()),
        Some(0) => "is empty",
        Some(_) => "is cut short",
        None => "is missing",
    };
    Err(Flaw { file, what: format!("it {state}, although {proof}") }.into())
}

/// Checks that none of this log's files is missing or emptied, without opening the files. If the
/// caller has other evidence that the log once existed, `proof` describes that evidence for the
/// error message.
///
/// # Errors
/// A [`Flaw`] that names the missing or emptied file, or an I/O error from the disk.
pub fn expect_complete(database: &Path, proof: Option<&str>) -> io::Result<()> {
    const OTHERS: &str = "other files of the log exist";
    let proof = proof.or(exists(&beside(database, sync_marker::SUFFIX))?.then_some(OTHERS));
    let parts = [database.join("db"), database.join("conf")];
    if proof.is_some() || exists(&beside(database, tail::SUFFIX))? || exists(&parts[0])? || exists(&parts[1])? {
        parts.into_iter().try_for_each(|part| expect(part, 1, proof.unwrap_or(OTHERS)))?;
    }
    if Marked::read(database)?.is_some_and(|marked| marked.digest.is_none()) {
        let proof = "log.synced, unless it is damaged, was last written by a version that kept entries there";
        expect(beside(database, tail::SUFFIX), tail::SEGMENT_BYTES as u64, proof)?;
    }
    Ok(())
}

/// [Reloads](reload) each of this log's files that exists.
pub fn reload_all(database: &Path) -> io::Result<()> {
    let mut files = vec![beside(database, sync_marker::SUFFIX), beside(database, tail::SUFFIX)];
    if look_up(database)?.is_some_and(|found| found.is_dir()) {
        for entry in fs::read_dir(database)? {
            files.push(entry?.path());
        }
    }
    for file in &files {
        if look_up(file)?.is_some_and(|found| found.is_file()) {
            reload(file)?;
        }
    }
    Ok(())
}

/// The device and inode numbers of the files that a running engine has open. The engine uses them
/// to detect that a file was deleted or replaced. Otherwise it would keep writing to that file, and
/// acknowledge writes that are gone after a restart.
pub struct OpenFiles(Vec<(PathBuf, (u64, u64))>);

impl OpenFiles {
    /// Records the device and inode that each of the log's paths currently refers to.
    pub fn of(database: &Path) -> io::Result<Self> {
        let files = [database.join("db"), database.join("conf"), beside(database, sync_marker::SUFFIX)];
        let identify = |file: PathBuf| fs::metadata(&file).map(|found| (file, (found.dev(), found.ino())));
        files.into_iter().map(identify).collect::<Result<_, _>>().map(Self)
    }

    /// Checks that the paths still refer to the same files. If a path can't be examined, for
    /// example after a change of permissions, its file counts as unchanged, because the open handle
    /// still works.
    ///
    /// # Errors
    /// A `Flaw` for the first file that was deleted, replaced or emptied.
    pub fn verify(&self) -> Result<(), Flaw> {
        for (file, opened) in &self.0 {
            let what = match fs::metadata(file) {
                Err(error) if is_gone(&error) => "it was deleted or moved",
                Ok(found) if (found.dev(), found.ino()) != *opened => "it was replaced",
                Ok(found) if found.len() == 0 => "it was emptied",
                _ => continue,
            };
            return Err(Flaw::new(file, what));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A link to itself fails each look-up, as a file on a failed disk does.
    #[test]
    fn a_file_that_cant_be_looked_up_fails_the_reload() {
        let home = tempfile::tempdir().unwrap();
        let database = home.path().join("log");
        reload_all(&database).unwrap();
        let marker = beside(&database, sync_marker::SUFFIX);
        std::os::unix::fs::symlink(&marker, &marker).unwrap();
        reload_all(&database).unwrap_err();
    }
}
