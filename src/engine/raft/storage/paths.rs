//! Names the files of a data directory.

use std::{
    io,
    path::{Path, PathBuf},
};

/// The file that a process locks while it uses the directory.
pub const LOCK: &str = "lock";
/// The file that exists while a backup is being restored into the directory.
pub const RESTORING: &str = "restoring";
pub const LOG: &str = "log";
/// Releases up to 0.8 replaced `log` by renaming it to `log.old`, and then `log.new` to `log`.
pub const LOG_COPY: &str = "log.new";
pub const LOG_REPLACED: &str = "log.old";
pub const MARKER: &str = "log.synced";
pub const TAIL: &str = "log.tail";
pub const SNAPSHOTS: &str = "snapshots";
pub const SNAPSHOT_SUFFIX: &str = ".snapshot";
pub const MEMBER: &str = ".member";
pub const EVIDENCE: &str = ".damaged";
/// The marker in a mount point whose [volume](super::volumes) has gone from under a member.
pub const UNMOUNTED: &str = ".ringfence-unmounted";

/// The names that belong to a member's data. Its other files are hidden, so that restores and
/// earlier releases accept a directory that has only those.
pub const OWN: [&str; 8] = [LOCK, RESTORING, LOG, LOG_COPY, LOG_REPLACED, MARKER, TAIL, SNAPSHOTS];

/// The folders in `log` for the steps of a [replacement](super::backends::replacement).
pub const NEW: &str = ".new";
pub const READY: &str = ".ready";
/// sled's files.
pub const DB: &str = "db";
pub const CONF: &str = "conf";
pub const BLOBS: &str = "blobs";
pub const SNAP_PREFIX: &str = "snap.";

/// Whether sled has made this name in a database's folder. A volume may have other files there.
pub fn is_of_database(name: &str) -> bool {
    [DB, CONF, BLOBS].contains(&name) || name.starts_with(SNAP_PREFIX)
}

/// Whether this name shows that a member has used a data directory, a `log` or a `snapshots`.
/// Some file servers show a `.snapshot` of their own in each folder.
pub fn is_of_data(name: &str) -> bool {
    [MARKER, DB].contains(&name) || (name.ends_with(SNAPSHOT_SUFFIX) && name != SNAPSHOT_SUFFIX)
}

/// Whether a release up to 0.8 has ended between the two renames with which it replaced the log.
/// `has` looks a name up in the data directory.
pub fn is_half_swapped(has: impl Fn(&str) -> io::Result<bool>) -> io::Result<bool> {
    Ok(!has(LOG)? && has(LOG_REPLACED)? && has(LOG_COPY)?)
}

/// The paths of one data directory.
#[derive(Clone, Debug)]
pub struct Paths {
    pub directory: PathBuf,
}

/// The paths of a database: the log's own, or a copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DatabasePaths {
    pub folder: PathBuf,
    /// The files that an interrupted replacement has left in [`READY`].
    pub moving: Vec<String>,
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
        DatabasePaths::at(self.directory.join(LOG))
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
    pub fn at(folder: PathBuf) -> Self {
        Self { folder, moving: Vec::new() }
    }

    pub fn file(&self, name: &str) -> PathBuf {
        match self.moving.iter().any(|moving| moving == name) {
            true => self.folder.join(READY).join(name),
            false => self.folder.join(name),
        }
    }

    pub fn db(&self) -> PathBuf {
        self.file(DB)
    }

    pub fn conf(&self) -> PathBuf {
        self.file(CONF)
    }

    pub fn blobs(&self) -> PathBuf {
        self.file(BLOBS)
    }
}
