//! The operations on a whole data directory that a repair needs, as a trait that a simulated disk
//! can implement.

use std::{
    fs::{self, File},
    io::{self, Write as _},
    path::{Path, PathBuf},
    sync::Arc,
    time::SystemTime,
};

use bytes::Bytes;

use crate::failure::is_gone;
use crate::storage::{
    backends::{LogEngine, Mark, disk::Candidate, layout, reader::salvage::Salvaged},
    disk::directory::{create_all, give_all_to_owner, give_to_owner},
    pace::Pace,
    paths::{DATA, Paths},
    snapshots::files::{Files, RealFiles, sync_parent},
    stored_file::StoredFile,
};

/// The names of a damaged member's snapshots, and the marks that its log still shows.
pub type Remains = (Vec<String>, Vec<(Mark, Bytes)>);

/// The file in an evidence folder that says what the member found.
const NOTE: &str = "finding.txt";

/// A member's log and snapshots.
pub type Stores = (Arc<dyn LogEngine>, Arc<dyn Files>);

/// A data directory. Its calls block, and their changes are durable when they return.
pub trait Home: Send + Sync + 'static {
    /// The paths for messages.
    fn paths(&self) -> Paths;

    fn read_member_file(&self) -> io::Result<Option<Vec<u8>>>;

    /// Replaces the member file in one step, or removes it.
    fn write_member_file(&self, bytes: Option<&[u8]>) -> io::Result<()>;

    /// Lists the folders in `.damaged`; `None` if that doesn't exist.
    fn evidence(&self) -> io::Result<Option<Vec<String>>>;

    /// Creates a folder in `.damaged`, with a note that says why.
    fn begin_evidence(&self, folder: &str, note: &str) -> io::Result<()>;

    /// Whether [`Home::move_aside`] can move all of the data.
    fn is_movable(&self) -> io::Result<bool>;

    /// Moves whatever is left of the log and the snapshots into a folder in `.damaged`.
    fn move_aside(&self, folder: &str) -> io::Result<()>;

    /// Reads what it can of damaged files. It looks only for these marks.
    fn remains(&self, marks: &[Mark]) -> io::Result<Remains>;

    /// Creates an empty log, and the place for snapshots.
    fn create(&self) -> io::Result<Stores>;
}

/// Returns a name for a new folder in `.damaged`. Names sort by time.
pub fn folder_name(time: SystemTime, taken: &[String]) -> String {
    let time = humantime::format_rfc3339_seconds(time.max(SystemTime::UNIX_EPOCH)).to_string().replace(':', "-");
    let mut names = std::iter::once(time.clone()).chain((2..).map(|number| format!("{time}.{number}")));
    names.find(|name| !taken.contains(name)).unwrap_or_default()
}

impl Home for Paths {
    fn paths(&self) -> Paths {
        self.clone()
    }

    fn read_member_file(&self) -> io::Result<Option<Vec<u8>>> {
        unless_missing(StoredFile::contents(&self.member(), &Pace::full()))
    }

    fn write_member_file(&self, bytes: Option<&[u8]>) -> io::Result<()> {
        let path = self.member();
        if let Some(bytes) = bytes {
            let draft = path.with_extension("new");
            write_new(&draft, bytes)?;
            fs::rename(draft, &path)?;
        } else {
            unless_missing(fs::remove_file(&path))?;
        }
        sync_parent(&path)
    }

    fn evidence(&self) -> io::Result<Option<Vec<String>>> {
        unless_missing(names_in(&self.damaged()))
    }

    fn begin_evidence(&self, folder: &str, note: &str) -> io::Result<()> {
        let place = make_folder(self, folder)?;
        write_new(&place.join(NOTE), format!("{note}\n").as_bytes())?;
        File::open(place)?.sync_all()
    }

    fn is_movable(&self) -> io::Result<bool> {
        layout::is_movable(self, &[&self.linkable()[..], &[self.damaged()]].concat())
    }

    fn move_aside(&self, folder: &str) -> io::Result<()> {
        let place = make_folder(self, folder)?;
        for name in DATA {
            let (from, to) = (self.directory.join(name), place.join(name));
            if !layout::exists(&from)? {
                continue;
            }
            if layout::exists(&to)? {
                let what = format!("{} must move to {}, which exists already", from.display(), to.display());
                return Err(io::Error::other(what));
            }
            fs::rename(from, to)?;
        }
        File::open(place)?.sync_all()?;
        File::open(&self.directory)?.sync_all()
    }

    fn remains(&self, marks: &[Mark]) -> io::Result<Remains> {
        let log = unless_missing(Salvaged::read_marks(self))?.unwrap_or_default();
        let found = marks.iter().filter_map(|mark| Some((*mark, log.mark(*mark)?.clone())));
        Ok((unless_missing(names_in(&self.snapshots()))?.unwrap_or_default(), found.collect()))
    }

    fn create(&self) -> io::Result<Stores> {
        let (log, snapshots) = (Candidate::open(self)?.accept()?, RealFiles::open(&self.snapshots())?);
        give_all_to_owner(&self.directory)?;
        Ok((Arc::new(log), Arc::new(snapshots)))
    }
}

fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if is_gone(&error) => Ok(None),
        result => result.map(Some),
    }
}

fn names_in(folder: &Path) -> io::Result<Vec<String>> {
    fs::read_dir(folder)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
}

fn make_folder(paths: &Paths, folder: &str) -> io::Result<PathBuf> {
    let place = paths.damaged().join(folder);
    for made in [&paths.damaged(), &place] {
        create_all(made)?;
        give_to_owner(made)?;
        sync_parent(made)?;
    }
    Ok(place)
}

fn write_new(path: &Path, bytes: &[u8]) -> io::Result<()> {
    // A leftover file may belong to another user.
    unless_missing(fs::remove_file(path))?;
    let mut file = File::create_new(path)?;
    file.write_all(bytes)?;
    give_to_owner(path)?;
    file.sync_all()
}

#[cfg(test)]
#[path = "home_tests.rs"]
mod tests;
