//! Gives the files that root creates to the user who owns their directory, so that a server that
//! once ran as root still starts as its own user. Keeps all other users out of those files.

use std::{
    fs::{self, File, Metadata, Permissions},
    io::{self, ErrorKind},
    os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, fchown},
    path::Path,
};

use rustix::fs::{Mode, OFlags};

/// Makes each file and folder that this process creates private to its user, whatever the umask
/// was. sled creates its files without asking for a mode.
pub fn create_only_private_files() {
    rustix::process::umask(Mode::RWXG | Mode::RWXO);
}

/// Closes a directory to other users. A group that may write to it stays, because that is how
/// Kubernetes grants a volume. Does nothing if the directory is another user's, or if its file
/// system has no permissions.
pub(crate) fn close_to_others(directory: &File) {
    let Ok(mode) = directory.metadata().map(|found| found.mode() & 0o7777) else { return };
    let closed = if mode & 0o020 == 0 { mode & !0o077 } else { mode & !0o007 };
    if closed != mode {
        let _ = directory.set_permissions(Permissions::from_mode(closed));
    }
}

/// If root created this file or directory, and its parent directory belongs to another user, makes
/// that user the owner.
///
/// # Errors
/// If the disk fails.
pub fn give_to_owner(path: &Path) -> io::Result<()> {
    if !rustix::process::geteuid().is_root() {
        return Ok(());
    }
    let around = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let owner = fs::metadata(around)?;
    match fs::symlink_metadata(path) {
        Ok(found) if found.is_file() || found.is_dir() => {}
        _ => return Ok(()),
    }
    let given = File::options()
        .read(true)
        .custom_flags(OFlags::NOFOLLOW.bits().cast_signed())
        .open(path)
        .and_then(|file| give(&file, &owner));
    unless_forbidden(given)
}

/// Like [`give_to_owner`], for a file and its directory that are open.
pub(crate) fn give_open(file: &File, directory: &File) -> io::Result<()> {
    if !rustix::process::geteuid().is_root() {
        return Ok(());
    }
    unless_forbidden(give(file, &directory.metadata()?))
}

/// In containers and on network file systems, root may lack the right to change owners. The file
/// may also have been deleted.
fn unless_forbidden(given: io::Result<()>) -> io::Result<()> {
    match given {
        Err(error) if matches!(error.kind(), ErrorKind::PermissionDenied | ErrorKind::NotFound) => Ok(()),
        given => given,
    }
}

fn give(file: &File, owner: &Metadata) -> io::Result<()> {
    let found = file.metadata()?;
    // Change only files that root owns. Skip files that have a second hard link: a user could have
    // hard-linked any of root's files into this directory in order to become that file's owner.
    if found.uid() != 0 || (found.is_file() && found.nlink() > 1) {
        return Ok(());
    }
    // Kubernetes grants access to a volume through the volume's group. So if the directory is
    // group-writable, make the file group-writable too.
    let shared = match owner.mode() & 0o2020 {
        bits if bits & 0o020 == 0 || owner.gid() == 0 => 0,
        bits if found.is_dir() => 0o070 | bits,
        _ => 0o060,
    };
    let mode = found.mode() & 0o7777;
    if (found.uid(), found.gid(), mode) == (owner.uid(), owner.gid(), mode | shared) {
        return Ok(());
    }
    fchown(file, Some(owner.uid()), Some(owner.gid()))?;
    file.set_permissions(Permissions::from_mode(mode | shared))?;
    file.sync_all()
}
