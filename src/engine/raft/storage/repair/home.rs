//! The operations on a whole data directory that a repair needs, as a trait that a simulated disk
//! can implement.

use std::{
    fs::File,
    io::{self, Write as _},
    sync::Arc,
    time::SystemTime,
};

use bytes::Bytes;
use ringfence_machine::folder::{Folder, unless_missing};

use crate::storage::{
    backends::{LogEngine, Mark, candidate::Candidate, reader::salvage::Salvaged, replacement},
    disk::directory::give_all_to_owner,
    evidence,
    held::Held,
    pace::Pace,
    paths::{EVIDENCE, LOCK, LOG, MARKER, MEMBER, Paths, READY, SNAPSHOTS, TAIL, is_of_database},
    snapshots::{
        DAMAGED, SUFFIX,
        files::{Files, RealFiles},
    },
    stored_file::StoredFile,
};

/// The names of a damaged member's snapshots, and the marks that its log still shows.
pub type Remains = (Vec<String>, Vec<(Mark, Bytes)>);

/// The file in an evidence folder that says what the member found.
const NOTE: &str = "finding.txt";
const MEMBER_DRAFT: &str = ".member.new";

/// A member's log and snapshots.
pub type Stores = (Arc<dyn LogEngine>, Arc<dyn Files>);

/// A data directory. Its calls block, and their changes are durable when they return.
pub trait Home: Send + Sync + 'static {
    /// The paths for messages.
    fn paths(&self) -> Paths;

    fn read_member_file(&self) -> io::Result<Option<Vec<u8>>>;

    /// Replaces the member file in one step, or removes it.
    fn write_member_file(&self, bytes: Option<&[u8]>) -> io::Result<()>;

    /// Creates and locks the lock file, if it was deleted. The lock lasts while the file is open.
    fn restore_lock(&self) -> io::Result<Option<File>> {
        Ok(None)
    }

    /// Lists the folders in `.damaged`; `None` if that doesn't exist.
    fn evidence(&self) -> io::Result<Option<Vec<String>>>;

    /// Creates a folder in `.damaged`, with a note that says why.
    fn begin_evidence(&self, folder: &str, note: &str) -> io::Result<()>;

    /// Whether [`Home::move_aside`] can move all of the data. It can't move a single file that is
    /// linked or mounted.
    fn is_movable(&self) -> io::Result<bool>;

    /// Moves whatever is left of the log and the snapshots into a folder in `.damaged`. The
    /// folders `log` and `snapshots` stay.
    fn move_aside(&self, folder: &str) -> io::Result<()>;

    /// Moves the damaged snapshots that were set aside into a folder in `.damaged`.
    fn keep_snapshots(&self, folder: &str) -> io::Result<()>;

    /// Reads what it can of damaged files. It looks only for these marks.
    fn remains(&self, marks: &[Mark]) -> io::Result<Remains>;

    /// Creates an empty log, and the place for snapshots.
    fn create(self: Arc<Self>) -> io::Result<Stores>;
}

/// Returns a name for a new folder in `.damaged`. Names sort by time.
pub fn folder_name(time: SystemTime, taken: &[String]) -> String {
    let time = humantime::format_rfc3339_seconds(time.max(SystemTime::UNIX_EPOCH)).to_string().replace(':', "-");
    let mut names = std::iter::once(time.clone()).chain((2..).map(|number| format!("{time}.{number}")));
    names.find(|name| !taken.contains(name)).unwrap_or_default()
}

impl Home for Held {
    fn paths(&self) -> Paths {
        self.paths.clone()
    }

    fn read_member_file(&self) -> io::Result<Option<Vec<u8>>> {
        let Some(file) = unless_missing(self.root.read(MEMBER))? else { return Ok(None) };
        StoredFile::of(file, &Pace::full()).whole().map(Some)
    }

    fn write_member_file(&self, bytes: Option<&[u8]>) -> io::Result<()> {
        write_member_file(&self.root, bytes)
    }

    fn restore_lock(&self) -> io::Result<Option<File>> {
        if self.root.has(LOCK)? {
            return Ok(None);
        }
        let file = self.root.write(LOCK)?;
        file.try_lock()?;
        Ok(Some(file))
    }

    fn evidence(&self) -> io::Result<Option<Vec<String>>> {
        self.root.folder(EVIDENCE)?.map(|folder| folder.names()).transpose()
    }

    fn begin_evidence(&self, folder: &str, note: &str) -> io::Result<()> {
        self.expect_in_place()?;
        let place = evidence::folder(&self.root, folder)?;
        write_new(&place, NOTE, format!("{note}\n").as_bytes())?;
        place.sync()
    }

    fn is_movable(&self) -> io::Result<bool> {
        let is_log_movable = self.log().map_or(Ok(true), |log| replacement::is_possible(&log))?;
        Ok(is_log_movable && !self.root.leads_elsewhere(MARKER)?)
    }

    fn move_aside(&self, folder: &str) -> io::Result<()> {
        self.expect_in_place()?;
        let place = evidence::folder(&self.root, folder)?;
        if let Some(log) = self.log() {
            replacement::discard(&log)?;
            evidence::keep(&log, &place.make_folder(LOG)?, &|name| is_of_database(name) || name == READY)?;
        }
        if let Some(folder) = self.snapshots() {
            evidence::keep(&folder, &place.make_folder(SNAPSHOTS)?, &|name| name.contains(SUFFIX))?;
        }
        evidence::keep(&self.root, &place, &|name| [MARKER, TAIL].contains(&name))
    }

    fn keep_snapshots(&self, folder: &str) -> io::Result<()> {
        let Some(snapshots) = self.snapshots() else { return Ok(()) };
        let place = evidence::folder(&self.root, folder)?.make_folder(SNAPSHOTS)?;
        evidence::keep(&snapshots, &place, &|name| name.ends_with(DAMAGED))
    }

    fn remains(&self, marks: &[Mark]) -> io::Result<Remains> {
        let log = unless_missing(Salvaged::read_marks(&self.paths))?.unwrap_or_default();
        let found = marks.iter().filter_map(|mark| Some((*mark, log.mark(*mark)?.clone())));
        Ok((self.snapshots().map_or(Ok(Vec::new()), |folder| folder.names())?, found.collect()))
    }

    fn create(self: Arc<Self>) -> io::Result<Stores> {
        let (log, snapshots) = (Candidate::open(&self)?.accept()?, RealFiles::open(&self)?);
        give_all_to_owner(&self.paths.directory)?;
        Ok((Arc::new(log), Arc::new(snapshots)))
    }
}

/// Like [`Home::write_member_file`], in any folder.
pub fn write_member_file(root: &Folder, bytes: Option<&[u8]>) -> io::Result<()> {
    if let Some(bytes) = bytes {
        write_new(root, MEMBER_DRAFT, bytes)?;
        root.rename(MEMBER_DRAFT, MEMBER)?;
    } else {
        root.remove(MEMBER)?;
    }
    root.sync()
}

fn write_new(folder: &Folder, name: &str, bytes: &[u8]) -> io::Result<()> {
    let mut file = folder.create(name)?;
    file.write_all(bytes)?;
    file.sync_all()
}

#[cfg(test)]
#[path = "home_tests.rs"]
mod tests;
