//! Names the files of a data directory.

use std::path::{Path, PathBuf};

/// The file that a process locks while it uses the directory.
pub const LOCK: &str = "lock";
/// The file that exists while a backup is being restored into the directory.
pub const RESTORING: &str = "restoring";
pub const LOG: &str = "log";
const LOG_COPY: &str = "log.new";
const LOG_REPLACED: &str = "log.old";
pub const MARKER: &str = "log.synced";
const TAIL: &str = "log.tail";
pub const SNAPSHOTS: &str = "snapshots";
pub const MEMBER: &str = ".member";
pub const EVIDENCE: &str = ".damaged";

/// The names that belong to a member's data. Its other files are hidden, so that restores and
/// earlier releases accept a directory that has only those.
pub const OWN: [&str; 8] = [LOCK, RESTORING, LOG, LOG_COPY, LOG_REPLACED, MARKER, TAIL, SNAPSHOTS];
/// The names that a repair moves aside.
pub const DATA: [&str; 4] = [LOG, MARKER, TAIL, SNAPSHOTS];

/// The paths of one data directory.
#[derive(Clone, Debug)]
pub struct Paths {
    pub directory: PathBuf,
}

/// The paths of a database: the log's own, or a copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DatabasePaths {
    pub folder: PathBuf,
}

impl Paths {
    pub fn new(directory: &Path) -> Self {
        Self { directory: directory.to_owned() }
    }

    pub fn lock(&self) -> PathBuf {
        self.directory.join(LOCK)
    }

    pub fn restoring(&self) -> PathBuf {
        self.directory.join(RESTORING)
    }

    pub fn log(&self) -> DatabasePaths {
        DatabasePaths { folder: self.directory.join(LOG) }
    }

    /// A database that is about to become the log.
    pub fn log_copy(&self) -> DatabasePaths {
        DatabasePaths { folder: self.directory.join(LOG_COPY) }
    }

    /// The database that a copy has just replaced.
    pub fn log_replaced(&self) -> PathBuf {
        self.directory.join(LOG_REPLACED)
    }

    pub fn marker(&self) -> PathBuf {
        self.directory.join(MARKER)
    }

    /// Only releases up to 0.2 create this file.
    pub fn tail(&self) -> PathBuf {
        self.directory.join(TAIL)
    }

    pub fn snapshots(&self) -> PathBuf {
        self.directory.join(SNAPSHOTS)
    }

    pub fn member(&self) -> PathBuf {
        self.directory.join(MEMBER)
    }

    /// The folder that keeps damaged files.
    pub fn damaged(&self) -> PathBuf {
        self.directory.join(EVIDENCE)
    }

    /// The paths that an operator may have linked to another volume.
    pub fn linkable(&self) -> [PathBuf; 5] {
        let log = self.log();
        [log.folder.clone(), log.db(), log.conf(), self.marker(), self.snapshots()]
    }
}

impl DatabasePaths {
    pub fn db(&self) -> PathBuf {
        self.folder.join("db")
    }

    pub fn conf(&self) -> PathBuf {
        self.folder.join("conf")
    }

    pub fn blobs(&self) -> PathBuf {
        self.folder.join("blobs")
    }
}
