//! Checks that all of a log's files exist, both at the start and while the engine runs, and that a
//! start reads them from the disk.
//!
//! On its first start, a member creates the database, makes it durable, and only then creates the
//! sync marker. So even after a crash, a marker proves that the database once existed.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use ringfence_machine::file_id::{self, Found};

use super::{Flaw, sync_marker::Marked, tail};
use crate::{
    failure::is_gone,
    storage::{
        paths::{CONF, DatabasePaths, LOG_COPY, Paths, READY, SNAP_PREFIX, is_half_swapped, is_of_database},
        snapshots::files::reload,
    },
};

/// Returns `None` only if the file doesn't exist. `Path::is_file` hides the disk's errors too.
pub fn look_up(file: &Path) -> io::Result<Option<fs::Metadata>> {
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

/// Returns the database that holds the log, wherever an interrupted
/// [replacement](super::replacement) has left its files.
pub fn current(paths: &Paths) -> io::Result<DatabasePaths> {
    if is_half_swapped(|name| exists(&paths.directory.join(name)))? {
        return Ok(DatabasePaths::at(paths.directory.join(LOG_COPY)));
    }
    let folder = paths.log().folder;
    Ok(DatabasePaths { moving: database_names(&folder.join(READY))?, folder })
}

/// Lists the names of a database's files, for [`DatabasePaths::file`].
pub fn names(database: &DatabasePaths) -> io::Result<Vec<String>> {
    let mut names = database.moving.clone();
    if !names.iter().any(|name| name == CONF) {
        names.extend(database_names(&database.folder)?.into_iter().filter(|name| !database.moving.contains(name)));
    }
    Ok(names)
}

fn database_names(folder: &Path) -> io::Result<Vec<String>> {
    let entries = match fs::read_dir(folder) {
        Err(error) if is_gone(&error) => return Ok(Vec::new()),
        listed => listed?,
    };
    let mut names = Vec::new();
    for entry in entries {
        names.extend(entry?.file_name().into_string().ok().filter(|name| is_of_database(name)));
    }
    Ok(names)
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
pub fn expect_complete(paths: &Paths, proof: Option<&str>) -> io::Result<()> {
    const OTHERS: &str = "other files of the log exist";
    let proof = proof.or(exists(&paths.marker())?.then_some(OTHERS));
    let log = current(paths)?;
    let parts = [log.db(), log.conf()];
    if proof.is_some() || exists(&paths.tail())? || has_files(&log)? {
        parts.into_iter().try_for_each(|part| expect(part, 1, proof.unwrap_or(OTHERS)))?;
    }
    if Marked::read(paths)?.is_some_and(|marked| marked.digest.is_none()) {
        let proof = "log.synced, unless it is damaged, was last written by a version that kept entries there";
        expect(paths.tail(), tail::SEGMENT_BYTES as u64, proof)?;
    }
    Ok(())
}

/// Returns the position in sled's internal log that its last recovery reached, which it keeps in
/// the name of a file `snap.POSITION`.
pub fn recovered_bytes(database: &DatabasePaths) -> io::Result<u64> {
    let position = |name: &String| u64::from_str_radix(name.strip_prefix(SNAP_PREFIX)?, 16).ok();
    Ok(names(database)?.iter().filter_map(position).max().unwrap_or(0))
}

/// Whether a database's folder has any of sled's files.
fn has_files(database: &DatabasePaths) -> io::Result<bool> {
    Ok(exists(&database.db())? || exists(&database.conf())? || recovered_bytes(database)? > 0)
}

/// [Reloads](reload) each of this log's files that exists.
pub fn reload_all(paths: &Paths) -> io::Result<()> {
    reload_beside(paths)?;
    let database = current(paths)?;
    names(&database)?.iter().try_for_each(|name| reload_if_file(&database.file(name)))
}

/// Reloads the log's files outside the database.
pub fn reload_beside(paths: &Paths) -> io::Result<()> {
    [paths.marker(), paths.tail()].iter().try_for_each(|file| reload_if_file(file))
}

fn reload_if_file(file: &Path) -> io::Result<()> {
    if look_up(file)?.is_some_and(|found| found.is_file()) { reload(file) } else { Ok(()) }
}

/// The device and inode numbers of the files that a running engine has open. The engine uses them
/// to detect that a file was deleted or replaced. Otherwise it would keep writing to that file, and
/// acknowledge writes that are gone after a restart.
pub struct OpenFiles(Vec<(PathBuf, (u64, u64))>);

impl OpenFiles {
    /// Records the device and inode that each of the log's paths currently refers to.
    pub fn of(paths: &Paths) -> io::Result<Self> {
        let files = [paths.log().db(), paths.log().conf(), paths.marker()];
        let identify = |file: PathBuf| file_id::look_up(&file).map(|found| (file, found.id));
        files.into_iter().map(identify).collect::<Result<_, _>>().map(Self)
    }

    /// Whether a look-up has found one of these files.
    pub fn includes(&self, found: &Found) -> bool {
        self.0.iter().any(|(_, opened)| *opened == found.id)
    }

    /// Checks that the paths still refer to the same files. If a path can't be examined, for
    /// example after a change of permissions, its file counts as unchanged, because the open handle
    /// still works.
    ///
    /// # Errors
    /// A `Flaw` for the first file that was deleted, replaced or emptied.
    pub fn verify(&self) -> Result<(), Flaw> {
        for (file, opened) in &self.0 {
            let what = match file_id::look_up(file) {
                Err(error) if is_gone(&error) => "it was deleted or moved",
                Ok(found) if found.id != *opened => "it was replaced",
                Ok(found) if found.bytes == 0 => "it was emptied",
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
    fn each_file_that_cant_be_looked_up_fails_the_reload() {
        let home = tempfile::tempdir().unwrap();
        let paths = Paths::new(home.path());
        fs::create_dir(paths.log().folder).unwrap();
        for file in [paths.marker(), paths.tail(), paths.log().db(), paths.log().conf()] {
            reload_all(&paths).unwrap();
            std::os::unix::fs::symlink(&file, &file).unwrap();
            assert!(reload_all(&paths).is_err(), "{} wasn't reloaded", file.display());
            fs::remove_file(file).unwrap();
        }
    }
}
