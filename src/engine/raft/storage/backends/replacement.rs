//! Replaces the log's database with a durable copy.
//!
//! The log is renamed to `log.old`, and then the copy to `log`. If a crash comes between the two,
//! the next start finishes the replacement. Not every file system can exchange two names at once.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::MetadataExt,
    path::Path,
};

use super::layout;
use crate::storage::{
    disk::directory::give_all_to_owner,
    paths::{DatabasePaths, Paths},
    snapshots::files::sync_parent,
};

/// Takes the first step. The log stays as it was if this fails.
pub fn begin(paths: &Paths) -> io::Result<()> {
    let log = paths.log();
    if !layout::is_movable(paths, &[log.folder.clone(), log.db(), log.conf()])? {
        return Err(io::Error::other("it is on another volume, or behind a link"));
    }
    give_all_to_owner(&paths.directory)?;
    remove(&paths.log_replaced())?;
    match fs::rename(&log.folder, paths.log_replaced()) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => fs::create_dir(paths.log_replaced()),
        renamed => renamed,
    }
}

/// Takes the second step, if it is due.
pub fn finish(paths: &Paths) -> io::Result<()> {
    let (log, current) = (paths.log(), layout::current(paths)?);
    if current != log {
        sync_parent(&log.folder)?;
        fs::rename(current.folder, &log.folder)?;
        sync_parent(&log.folder)?;
    }
    Ok(())
}

/// Deletes a database that isn't the log: an unfinished copy, or the one that a copy has replaced.
pub fn remove(folder: &Path) -> io::Result<()> {
    if !layout::exists(folder)? {
        return Ok(());
    }
    // The names that make it needless must be durable first.
    sync_parent(folder)?;
    let file = File::options().write(true).open(DatabasePaths { folder: folder.to_owned() }.db());
    fs::remove_dir_all(folder)?;
    match file {
        // sled may keep the file open for long, and with it the space.
        Ok(file) if file.metadata()?.nlink() == 0 => file.set_len(0),
        _ => Ok(()),
    }
}
