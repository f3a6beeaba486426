//! A folder that is held open. Its files are found through the handle, so a volume that is later
//! mounted on the folder's path, or a link that is switched, gets none of the writes.
//!
//! Changes go through libc, where the power-cut test records them.

use std::{
    fs::{self, File, Metadata},
    io::{self, ErrorKind},
    os::{fd::AsRawFd as _, unix::fs::MetadataExt as _},
    path::{Path, PathBuf},
};

use nix::{
    fcntl::{AT_FDCWD, OFlag, openat, renameat},
    sys::stat::{Mode, mkdirat},
    unistd::{UnlinkatFlags, unlinkat},
};
use rustix::fs::{AtFlags, Dir, FileType, statat};

use crate::owners;

/// The permissions of a new file, before the umask.
const SHARED: Mode = Mode::from_bits_truncate(0o666);

/// An open folder. It gives new files to [its owner](owners). Its calls block, and only those that
/// say so make a change durable.
#[derive(Debug)]
pub struct Folder {
    path: PathBuf,
    handle: File,
    /// The device and the inode.
    identity: (u64, u64),
}

impl Folder {
    /// Opens the folder that is at this path now.
    pub fn open(path: &Path) -> io::Result<Self> {
        Self::of(path.to_owned(), openat(AT_FDCWD, path, OFlag::O_DIRECTORY | OFlag::O_CLOEXEC, Mode::empty())?.into())
    }

    fn of(path: PathBuf, handle: File) -> io::Result<Self> {
        let found = handle.metadata()?;
        Ok(Self { path, handle, identity: (found.dev(), found.ino()) })
    }

    /// The path at which the folder was opened.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Whether a look-up has found this very folder.
    pub fn is(&self, found: &Metadata) -> bool {
        self.identity == (found.dev(), found.ino())
    }

    pub fn is_deleted(&self) -> bool {
        self.handle.metadata().is_ok_and(|found| found.nlink() == 0)
    }

    /// The bytes that this user may still write to the folder's volume.
    pub fn free_bytes(&self) -> io::Result<u64> {
        let volume = rustix::fs::fstatvfs(&self.handle)?;
        Ok(volume.f_bavail.saturating_mul(volume.f_frsize))
    }

    /// Lists the names that are UTF-8, in no particular order.
    pub fn names(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in Dir::read_from(&self.handle)? {
            names
                .extend(entry?.file_name().to_str().ok().filter(|name| !matches!(*name, "." | "..")).map(String::from));
        }
        Ok(names)
    }

    /// Returns `None` if nothing has this name. Doesn't follow a link.
    pub fn type_of(&self, name: &str) -> io::Result<Option<FileType>> {
        let found = statat(&self.handle, name, AtFlags::SYMLINK_NOFOLLOW).map_err(io::Error::from);
        Ok(unless_missing(found)?.map(|found| FileType::from_raw_mode(found.st_mode)))
    }

    pub fn has(&self, name: &str) -> io::Result<bool> {
        Ok(self.type_of(name)?.is_some())
    }

    /// Whether this name is a link or a mount point, so that its data lies elsewhere.
    pub fn leads_elsewhere(&self, name: &str) -> io::Result<bool> {
        match self.type_of(name)? {
            None => Ok(false),
            Some(FileType::Symlink) => Ok(true),
            Some(_) => Ok(mount_of(&self.read(name)?) != mount_of(&self.handle)),
        }
    }

    /// Opens a folder inside this one, also behind a link. Returns `None` if it is missing.
    pub fn folder(&self, name: &str) -> io::Result<Option<Self>> {
        let handle = unless_missing(self.open_with(name, OFlag::O_DIRECTORY, Mode::empty()))?;
        handle.map(|handle| Self::of(self.path.join(name), handle)).transpose()
    }

    /// Creates a folder, and fails if the name is taken.
    pub fn create_folder(&self, name: &str) -> io::Result<Self> {
        mkdirat(&self.handle, name, Mode::from_bits_truncate(0o777))?;
        let folder = self.folder(name)?.ok_or(ErrorKind::NotFound)?;
        self.give_to_owner(&folder.handle).map(|()| folder)
    }

    /// Opens a folder, and creates it if it is missing. Its name is durable when this returns.
    pub fn make_folder(&self, name: &str) -> io::Result<Self> {
        let folder = self.folder(name)?.map_or_else(|| self.create_folder(name), Ok)?;
        self.sync().map(|()| folder)
    }

    pub fn read(&self, name: &str) -> io::Result<File> {
        self.open_with(name, OFlag::O_RDONLY, Mode::empty())
    }

    /// Opens a file for writing, and keeps its contents. Creates it if it is missing.
    pub fn write(&self, name: &str) -> io::Result<File> {
        let file = self.open_with(name, OFlag::O_WRONLY | OFlag::O_CREAT, SHARED)?;
        self.give_to_owner(&file).map(|()| file)
    }

    /// Like [`Folder::write`], but fails if the file is missing or a link.
    pub fn overwrite(&self, name: &str) -> io::Result<File> {
        self.open_with(name, OFlag::O_WRONLY | OFlag::O_NOFOLLOW, Mode::empty())
    }

    /// Creates an empty file in place of any other with this name.
    pub fn create(&self, name: &str) -> io::Result<File> {
        self.create_with(name, SHARED)
    }

    /// Like [`Folder::create`], for a file that only its owner may read.
    pub fn create_private(&self, name: &str) -> io::Result<File> {
        self.create_with(name, Mode::S_IRUSR | Mode::S_IWUSR)
    }

    fn create_with(&self, name: &str, mode: Mode) -> io::Result<File> {
        // A leftover file may have another owner, and other permissions.
        self.remove(name)?;
        let file = self.open_with(name, OFlag::O_WRONLY | OFlag::O_CREAT | OFlag::O_EXCL, mode)?;
        self.give_to_owner(&file).map(|()| file)
    }

    /// Gives a file in this folder to the folder's owner, if root has created it.
    pub fn give_to_owner(&self, file: &File) -> io::Result<()> {
        owners::give_open(file, &self.handle)
    }

    /// Keeps other users out of the folder, if this user may decide that.
    pub fn close_to_others(&self) {
        owners::close_to_others(&self.handle);
    }

    pub fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        Ok(renameat(&self.handle, from, &self.handle, to)?)
    }

    /// Moves a file or a folder into another folder of the same mount, where it replaces a file of
    /// its name.
    pub fn move_into(&self, name: &str, other: &Self) -> io::Result<()> {
        Ok(renameat(&self.handle, name, &other.handle, name)?)
    }

    /// Removes a file, if it is there.
    pub fn remove(&self, name: &str) -> io::Result<()> {
        unless_missing(unlinkat(&self.handle, name, UnlinkatFlags::NoRemoveDir).map_err(io::Error::from)).map(drop)
    }

    /// Removes a file, or a folder with all its contents. Follows no link.
    ///
    /// NFS keeps a file that is still open under a hidden name. That file and its folder stay.
    pub fn remove_all(&self, name: &str) -> io::Result<()> {
        if self.type_of(name)? != Some(FileType::Directory) {
            return self.remove(name);
        }
        let handle = self.open_with(name, OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW, Mode::empty())?;
        let folder = Self::of(self.path.join(name), handle)?;
        for inner in folder.names()?.iter().filter(|inner| !inner.starts_with(".nfs")) {
            folder.remove_all(inner)?;
        }
        match unlinkat(&self.handle, name, UnlinkatFlags::RemoveDir) {
            Err(nix::Error::ENOTEMPTY) => Ok(()),
            removed => Ok(removed?),
        }
    }

    /// Makes the folder's names durable.
    pub fn sync(&self) -> io::Result<()> {
        self.handle.sync_all()
    }

    fn open_with(&self, name: &str, flags: OFlag, mode: Mode) -> io::Result<File> {
        Ok(openat(&self.handle, name, flags | OFlag::O_CLOEXEC, mode)?.into())
    }
}

/// Returns Linux's line about the file's mount. The device doesn't show a bind mount.
fn mount_of(file: &File) -> Option<String> {
    let facts = fs::read_to_string(format!("/proc/self/fdinfo/{}", file.as_raw_fd())).ok()?;
    facts.lines().find(|line| line.starts_with("mnt_id:")).map(String::from)
}

/// Turns the error for a missing file into `None`.
pub fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use std::{io::Write as _, os::unix::fs::symlink};

    use super::*;

    #[test]
    fn a_folder_that_takes_the_path_gets_no_change() {
        let home = tempfile::tempdir().unwrap();
        let (path, moved) = (home.path().join("data"), home.path().join("moved"));
        fs::create_dir(&path).unwrap();
        let folder = Folder::open(&path).unwrap();
        fs::rename(&path, &moved).unwrap();
        fs::create_dir(&path).unwrap();
        fs::write(path.join("kept"), "theirs").unwrap();

        folder.create("draft").unwrap().write_all(b"ours").unwrap();
        folder.rename("draft", "kept").unwrap();
        assert_eq!(folder.names().unwrap(), ["kept"]);
        assert_eq!(fs::read_to_string(moved.join("kept")).unwrap(), "ours");
        folder.remove_all("kept").unwrap();
        assert_eq!(fs::read_to_string(path.join("kept")).unwrap(), "theirs");
        assert!(folder.is(&fs::metadata(moved).unwrap()) && !folder.is(&fs::metadata(path).unwrap()));
    }

    #[test]
    fn a_removal_follows_no_link_and_leaves_what_nfs_still_has_open() {
        let (home, elsewhere) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        fs::write(elsewhere.path().join("kept"), "").unwrap();
        let folder = Folder::open(home.path()).unwrap();
        let tree = folder.make_folder("tree").unwrap();
        tree.make_folder("inner").unwrap().create("file").unwrap();
        tree.create(".nfs0001").unwrap();
        symlink(elsewhere.path(), tree.path().join("link")).unwrap();
        assert!(tree.leads_elsewhere("link").unwrap() && !tree.leads_elsewhere("inner").unwrap());

        folder.remove_all("tree").unwrap();
        assert_eq!(tree.names().unwrap(), [".nfs0001"]);
        assert!(elsewhere.path().join("kept").exists());
        tree.remove(".nfs0001").unwrap();
        folder.remove_all("tree").unwrap();
        assert!(!folder.has("tree").unwrap());
    }
}
