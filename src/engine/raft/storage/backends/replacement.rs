//! Gives the log another database. A start, a repair and a full member all do it this way.
//!
//! The folder `log` is never renamed, so it may be a link or a mount point.
//!
//! 1. [`begin`] makes the folder `log/.new`, in which the caller builds a durable database.
//! 2. [`commit`] renames that folder to `log/.ready`. From then on it is the log.
//! 3. [`finish`] deletes the old `snap.*` and `blobs`, and moves the new files up.
//!
//! A start repeats step 3 after a crash. `conf` moves first, and only after the deletions. So while
//! `.ready` has a `conf`, each file in `log` is an old one, and afterwards only `db` may be.

use std::{fs::File, io, os::unix::fs::MetadataExt as _};

use ringfence_machine::folder::Folder;

use crate::storage::paths::{CONF, DB, NEW, READY, is_of_database};

/// Returns an empty folder for the new database.
pub fn begin(log: &Folder) -> io::Result<Folder> {
    discard(log)?;
    log.folder(NEW)?.map_or_else(|| log.create_folder(NEW), Ok)
}

/// Deletes a database that was never committed.
pub fn discard(log: &Folder) -> io::Result<()> {
    let Some(new) = log.folder(NEW)? else { return Ok(()) };
    let file = open_to_free(&new);
    log.remove_all(NEW)?;
    free(file)
}

/// Whether a rename can replace the database's files. It would replace a link, and not the link's
/// target, and it fails on a file that is mounted by itself.
pub fn is_possible(log: &Folder) -> io::Result<bool> {
    Ok(!log.leads_elsewhere(DB)? && !log.leads_elsewhere(CONF)?)
}

/// Makes the new database the log. After an error, either of the two may be the log.
pub fn commit(log: &Folder) -> io::Result<()> {
    let new = log.folder(NEW)?.ok_or(io::ErrorKind::NotFound)?;
    let names = new.names()?;
    // sled works by path, so it may have built the database in a folder that stood there meanwhile.
    if ![DB, CONF].iter().all(|needed| names.iter().any(|name| name == needed)) {
        return Err(io::Error::other(format!("{} lacks the new database", new.path().display())));
    }
    for name in names.iter().filter(|name| is_of_database(name)) {
        new.give_to_owner(&new.read(name)?)?;
    }
    finish(log)?;
    new.sync()?;
    log.rename(NEW, READY)?;
    log.sync()
}

/// Moves a committed database into place, if there is one.
pub fn finish(log: &Folder) -> io::Result<()> {
    let Some(ready) = log.folder(READY)? else { return Ok(()) };
    let sync_both = || log.sync().and_then(|()| ready.sync());
    // An earlier process may have ended before its sync.
    sync_both()?;
    if ready.has(CONF)? {
        for old in log.names()?.iter().filter(|name| is_of_database(name) && ![DB, CONF].contains(&name.as_str())) {
            log.remove_all(old)?;
        }
        log.sync()?;
        ready.move_into(CONF, log)?;
        sync_both()?;
    }
    for new in ready.names()?.iter().filter(|name| is_of_database(name)) {
        ready.move_into(new, log)?;
    }
    sync_both()?;
    log.remove_all(READY)
}

/// Opens a database's file for [`free`].
pub fn open_to_free(folder: &Folder) -> Option<File> {
    folder.overwrite(DB).ok()
}

/// Frees the space of a file that has lost its name. sled may keep the file open for long.
pub fn free(file: Option<File>) -> io::Result<()> {
    match file {
        Some(file) if file.metadata()?.nlink() == 0 => file.set_len(0),
        _ => Ok(()),
    }
}
