//! The directory operations that snapshots need, as a trait that a simulated disk can implement.

use std::{
    fs::{self, File},
    io::{self, Read, Write},
    path::{Path, PathBuf},
};

use ringfence_machine::page_cache;

use crate::storage::{
    backends::rules::{Rule, kept},
    disk::directory::{create_all, give_to_owner},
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
    page_cache::reload(&File::open(path)?).map_err(|error| match error.kind() {
        io::ErrorKind::ResourceBusy => io::Error::new(error.kind(), format!("{}: {error}", path.display())),
        _ => error,
    })
}

/// A directory in the real file system.
#[derive(Debug)]
pub struct RealFiles {
    directory: PathBuf,
}

impl RealFiles {
    /// Creates the directory if it doesn't exist. Its parent must exist.
    pub fn open(directory: &Path) -> io::Result<Self> {
        create_all(directory)?;
        sync_parent(directory)?;
        // An earlier process may have ended between a rename and its sync.
        File::open(directory)?.sync_all()?;
        Ok(Self::at(directory))
    }

    /// Like [`RealFiles::open`], but changes nothing. A missing directory counts as empty.
    pub fn at(directory: &Path) -> Self {
        Self { directory: directory.to_owned() }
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
        let mut names = Vec::new();
        let entries = match fs::read_dir(&self.directory) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(names),
            listed => listed?,
        };
        for entry in entries {
            // Snapshot names are UTF-8, so skip all other names.
            names.extend(entry?.file_name().into_string().ok());
        }
        Ok(names)
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn FileWriter>> {
        // Recreate the directory if it was deleted: a new snapshot makes the data complete again.
        if fs::create_dir(&self.directory).is_ok() {
            give_to_owner(&self.directory)?;
            sync_parent(&self.directory)?;
        }
        let path = self.directory.join(name);
        let file = File::create(&path)?;
        give_to_owner(&path)?;
        Ok(Box::new(io::BufWriter::new(IncrementalSync { file, unsynced: 0 })))
    }

    fn reload(&self, name: &str) -> io::Result<()> {
        reload(&self.directory.join(name))
    }

    fn open(&self, name: &str) -> io::Result<(Box<dyn Read + Send>, u64)> {
        let file = File::open(self.directory.join(name))?;
        let length = file.metadata()?.len();
        Ok((Box::new(io::BufReader::new(file)), length))
    }

    fn open_stored<'a>(&self, name: &str, pace: &'a Pace<'a>) -> io::Result<Box<dyn Read + 'a>> {
        Ok(Box::new(StoredFile::open(&self.directory.join(name), pace)?.buffered()))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.directory.join(from), self.directory.join(to))?;
        if !kept(Rule::SnapshotNameSynced) {
            return Ok(());
        }
        File::open(&self.directory)?.sync_all()
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        match fs::remove_file(self.directory.join(name)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }
}
