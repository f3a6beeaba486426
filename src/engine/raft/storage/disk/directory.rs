//! Helpers for the data directory: they make the directory survive power cuts, set the owner of its
//! files, and list its contents.

use std::{
    fs::{self, File},
    io::{self, ErrorKind},
    path::{Path, PathBuf, absolute},
};

pub use ringfence_machine::owners::give_to_owner;
use rustix::io::Errno;

use crate::storage::{
    backends::rules::{Rule, kept},
    paths::{OWN, Paths, READY},
};

/// The names of files and directories that may already exist on a fresh volume. Hidden files are
/// allowed too.
pub(super) const OF_VOLUMES: [&str; 7] = [
    "lost+found",
    "System Volume Information",
    "$RECYCLE.BIN",
    "aquota.user",
    "aquota.group",
    "quota.user",
    "quota.group",
];

/// Creates a directory and any missing ancestors. They are durable when this function returns.
pub fn make(path: &Path) -> io::Result<()> {
    create(path)?;
    sync_names(path)
}

/// Creates directories like [`make`], but doesn't sync them. Returns the directories created,
/// innermost first.
pub fn create(path: &Path) -> io::Result<Vec<PathBuf>> {
    let missing = path.ancestors().take_while(|above| !above.as_os_str().is_empty() && !above.exists());
    let missing: Vec<PathBuf> = missing.map(Path::to_owned).collect();
    create_all(path)?;
    missing.iter().rev().try_for_each(|made| give_to_owner(made))?;
    Ok(missing)
}

/// Like [`fs::create_dir_all`], but doesn't report a failed look-up or a file as "File exists".
pub fn create_all(path: &Path) -> io::Result<()> {
    match fs::create_dir_all(path) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {
            if fs::metadata(path)?.is_dir() {
                Ok(())
            } else {
                Err(Errno::NOTDIR.into())
            }
        }
        created => created,
    }
}

/// Syncs the parent of a directory and all further ancestors, so that the directory's path is
/// durable even if another process created it. Otherwise a power cut could lose the directory,
/// along with all the data that was synced in it.
pub fn sync_names(path: &Path) -> io::Result<()> {
    if !kept(Rule::DirectorySynced) {
        return Ok(());
    }
    // Symbolic links on the path must be durable too.
    let (real, named) = (path.canonicalize()?, absolute(path)?);
    let mut synced: Vec<&Path> = Vec::new();
    for above in real.ancestors().skip(1).chain(named.ancestors().skip(1)) {
        if synced.contains(&above) {
            continue;
        }
        synced.push(above);
        match File::open(above).and_then(|directory| directory.sync_all()) {
            // Under systemd, the parent directory may be readable only by root. Sync the whole file
            // system instead. That may take long, so do it only if the log doesn't exist yet.
            Err(error) if error.kind() == ErrorKind::PermissionDenied => {
                if !Paths::new(path).marker().exists() {
                    #[cfg(target_os = "linux")]
                    rustix::fs::syncfs(File::open(path)?)?;
                    #[cfg(not(target_os = "linux"))]
                    rustix::fs::sync();
                }
            }
            // The file system is read-only, or doesn't support syncing.
            Err(error) if matches!(error.kind(), ErrorKind::ReadOnlyFilesystem | ErrorKind::InvalidInput) => {}
            Err(error) if Errno::from_io_error(&error) == Some(Errno::NOTSUP) => {}
            done => done?,
        }
    }
    Ok(())
}

/// Lists a data directory. Returns the names that a member created, and the first unexpected name,
/// if any. Names that are normal on a fresh volume aren't treated as unexpected.
pub fn contents(path: &Path) -> io::Result<(Vec<&'static str>, Option<String>)> {
    let (mut own, mut other) = (Vec::new(), None);
    for entry in fs::read_dir(path)? {
        let name = entry?.file_name();
        let name = name.to_string_lossy();
        match OWN.iter().find(|own| **own == name) {
            Some(name) => own.push(*name),
            None if name.starts_with('.') || OF_VOLUMES.contains(&&*name) => {}
            None => other = Some(name.into_owned()),
        }
    }
    Ok((own, other))
}

/// Whether this is a folder with no other names than a fresh volume has.
pub fn is_fresh(path: &Path) -> bool {
    !path.join(READY).exists() && contents(path).is_ok_and(|(own, other)| own.is_empty() && other.is_none())
}

/// If root created any of the member's files, makes the directory's owner the owner of those files
/// too, so that a server running as that user can use them.
pub fn give_all_to_owner(path: &Path) -> io::Result<()> {
    if rustix::process::geteuid().is_root() {
        for name in OWN {
            give_below(&path.join(name))?;
        }
    }
    Ok(())
}

fn give_below(path: &Path) -> io::Result<()> {
    give_to_owner(path)?;
    if fs::symlink_metadata(path).is_ok_and(|found| found.is_dir()) {
        for entry in fs::read_dir(path)? {
            give_below(&entry?.path())?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_contents_of_a_new_volume_are_ignored() {
        let directory = tempfile::tempdir().unwrap();
        for name in ["lost+found", ".snapshot", ".Trash-0", "System Volume Information"] {
            fs::create_dir(directory.path().join(name)).unwrap();
        }
        assert_eq!(contents(directory.path()).unwrap(), (Vec::new(), None));
        fs::write(directory.path().join("log.tail"), "").unwrap();
        fs::write(directory.path().join("thesis"), "").unwrap();
        assert_eq!(contents(directory.path()).unwrap(), (vec!["log.tail"], Some("thesis".to_owned())));
    }

    /// A link to itself fails each look-up, as a directory on a failed disk does.
    #[test]
    fn a_directory_that_cant_be_looked_up_gives_that_error() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("data");
        std::os::unix::fs::symlink(&path, &path).unwrap();
        assert_eq!(Errno::from_io_error(&make(&path).unwrap_err()), Some(Errno::LOOP));
    }

    #[test]
    fn a_plain_file_is_refused_as_no_directory() {
        let file = tempfile::NamedTempFile::new().unwrap();
        assert_eq!(make(file.path()).unwrap_err().kind(), ErrorKind::NotADirectory);
    }
}
