//! The directory operations that snapshots need, as a trait that a simulated disk can implement.

use std::{
    collections::BTreeSet,
    fs::File,
    io::{self, Read, Write},
    path::Path,
    sync::Arc,
};

use parking_lot::Mutex;
use ringfence_machine::{folder::Folder, page_cache};

use crate::storage::{
    backends::rules::{Rule, kept},
    held::Held,
    pace::Pace,
    stored_file::StoredFile,
};

/// The number of unsynced bytes after which a file is synced.
const PIECE_BYTES: usize = 1 << 20;

/// A file that is being written.
pub trait FileWriter: Write + Send {
    /// Returns when everything written is on the disk.
    fn sync(&mut self) -> io::Result<()>;
}

/// A flat directory. Its calls block.
pub trait Files: Send + Sync + 'static {
    /// Lists all file names, in no particular order.
    fn list(&self) -> io::Result<Vec<String>>;

    /// Creates an empty file, replacing any file with this name.
    fn create(&self, name: &str) -> io::Result<Box<dyn FileWriter>>;

    /// Makes reads of a file return only what the disk has. Call it before you rely on a file that
    /// an earlier process wrote.
    fn reload(&self, name: &str) -> io::Result<()>;

    /// Opens a file for reading, and returns its length too. The reader keeps working even if the
    /// file is removed meanwhile.
    fn open(&self, name: &str) -> io::Result<(Box<dyn Read + Send>, u64)>;

    /// Opens a file for reading from the disk itself, at this pace.
    fn open_stored<'a>(&self, name: &str, pace: &'a Pace<'a>) -> io::Result<Box<dyn Read + 'a>>;

    /// Renames a synced file. The rename is durable when this returns.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Removes a file, if it is there.
    fn remove(&self, name: &str) -> io::Result<()>;
}

/// Makes a file's or directory's name durable by syncing its parent directory.
pub fn sync_parent(path: &Path) -> io::Result<()> {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => File::open(parent)?.sync_all(),
        _ => File::open(".")?.sync_all(),
    }
}

/// Makes reads of a file return only what the disk has. See [`page_cache`].
pub fn reload(path: &Path) -> io::Result<()> {
    reload_open(&File::open(path)?, path)
}

fn reload_open(file: &File, path: &Path) -> io::Result<()> {
    page_cache::reload(file).map_err(|error| match error.kind() {
        io::ErrorKind::ResourceBusy => io::Error::new(error.kind(), format!("{}: {error}", path.display())),
        _ => error,
    })
}

/// The folder `snapshots` of a real data directory.
pub struct RealFiles {
    held: Arc<Held>,
    /// The files that were there at first, and those written since. Any other file may be of
    /// another history, so the member neither judges nor removes it.
    own: Mutex<BTreeSet<String>>,
}

impl RealFiles {
    /// Creates the folder if it doesn't exist.
    pub fn open(held: &Arc<Held>) -> io::Result<Self> {
        // An earlier process may have ended between a change of a name and its sync.
        held.make_snapshots()?.sync()?;
        held.root.sync()?;
        Self::at(held)
    }

    /// Like [`RealFiles::open`], but changes nothing. A missing folder counts as empty.
    pub fn at(held: &Arc<Held>) -> io::Result<Self> {
        let names = held.snapshots().map_or(Ok(Vec::new()), |folder| folder.names())?;
        Ok(Self { held: held.clone(), own: Mutex::new(names.into_iter().collect()) })
    }

    fn folder(&self) -> io::Result<Arc<Folder>> {
        Ok(self.held.snapshots().ok_or(rustix::io::Errno::NOENT)?)
    }
}

/// Syncs a file in pieces while it is written. A sync of the log waits for all pending disk writes,
/// so syncing a whole snapshot at once would block the log for that whole time.
struct IncrementalSync {
    file: File,
    unsynced: usize,
}

impl Write for IncrementalSync {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.file.write(bytes)?;
        self.unsynced += written;
        if self.unsynced >= PIECE_BYTES {
            self.file.sync_data()?;
            self.unsynced = 0;
        }
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl FileWriter for io::BufWriter<IncrementalSync> {
    fn sync(&mut self) -> io::Result<()> {
        self.flush()?;
        self.get_ref().file.sync_all()
    }
}

impl Files for RealFiles {
    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = self.held.snapshots().map_or(Ok(Vec::new()), |folder| folder.names())?;
        let own = self.own.lock();
        names.retain(|name| own.contains(name));
        Ok(names)
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn FileWriter>> {
        self.own.lock().insert(name.to_owned());
        // If the folder was deleted, a new snapshot makes the data complete again.
        let file = self.held.make_snapshots()?.create(name)?;
        Ok(Box::new(io::BufWriter::new(IncrementalSync { file, unsynced: 0 })))
    }

    fn reload(&self, name: &str) -> io::Result<()> {
        reload_open(&self.folder()?.read(name)?, &self.held.paths.snapshots().join(name))
    }

    fn open(&self, name: &str) -> io::Result<(Box<dyn Read + Send>, u64)> {
        let file = self.folder()?.read(name)?;
        let length = file.metadata()?.len();
        Ok((Box::new(io::BufReader::new(file)), length))
    }

    fn open_stored<'a>(&self, name: &str, pace: &'a Pace<'a>) -> io::Result<Box<dyn Read + 'a>> {
        Ok(Box::new(StoredFile::of(self.folder()?.read(name)?, pace).buffered()))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let folder = self.folder()?;
        self.own.lock().insert(to.to_owned());
        folder.rename(from, to)?;
        self.own.lock().remove(from);
        if kept(Rule::SnapshotNameSynced) { folder.sync() } else { Ok(()) }
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.held.snapshots().map_or(Ok(()), |folder| folder.remove(name))?;
        self.own.lock().remove(name);
        Ok(())
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use rustix::fs::{Mode, OFlags};

    use super::*;

    #[test]
    fn a_file_that_cant_be_opened_or_synced_is_not_reloaded() {
        let directory = tempfile::tempdir().unwrap();
        let files = RealFiles::open(&Held::open(directory.path()).unwrap()).unwrap();
        let path = directory.path().join("snapshots/1");
        assert!(files.reload("1").is_err() && reload(&path).is_err());
        files.create("1").unwrap();
        assert!(files.reload("1").is_ok() && reload(&path).is_ok());
        // Such a handle refuses each sync.
        let unusable = File::from(rustix::fs::open(&path, OFlags::PATH, Mode::empty()).unwrap());
        reload_open(&unusable, &path).unwrap_err();
    }
}
