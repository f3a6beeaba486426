//! Restores a backup, or a stopped member's data, into the data directory of a new cluster's
//! member. [`crate::membership::restored`] describes the result, and how the members become one
//! cluster.
//!
//! The new cluster's name must differ from the old cluster's, because the cluster id derives from
//! the name. With a different id, the new members refuse any old members that still run. Clients
//! remember the first cluster id that they see, so they don't confuse the two clusters either.
//!
//! The restore first writes a marker file that keeps servers from starting, and removes the marker
//! last. So after a power cut, no server mistakes a half-restored directory for a usable one.

use std::{
    fs::{self, File},
    io::{self, BufRead, BufReader, Seek},
    os::fd::AsFd,
    path::{Path, PathBuf},
    sync::Arc,
    time::{SystemTime, UNIX_EPOCH},
};

use ringfence_codec::{
    backup,
    backup_etcd::{self, Restored as Found},
};
use ringfence_consensus::Member;
use ringfence_core::{Command, Entry, State, levels::LEVEL_NEWEST, query::Stats};
use ringfence_machine::page_cache;
use ringfence_proto::storage::{BackupHeader, Origin};

use crate::{
    StartError,
    membership::restored::{self, FirstDisk},
    storage::{
        backends::disk::Candidate,
        disk::{self, directory},
        held::Held,
        paths::{LOCK, RESTORING},
        snapshots::{files::RealFiles, format},
    },
};

mod error;
mod file_copy;
mod survivor;

pub use error::RestoreError;
use error::unreadable;
pub use file_copy::Missing;

/// The minimum jump beyond the backup's revision, unless the operator chooses a jump. A cluster
/// that makes 20 000 changes a second needs 14 hours to use this many revisions.
pub const REVISION_JUMP: u64 = 1_000_000_000;

/// Describes the new cluster that a restore founds.
#[derive(Clone, Debug)]
pub struct Founding {
    pub cluster: u64,
    pub cluster_name: String,
    pub founder: Member,
    /// The other members, which are promoted to voters automatically.
    pub others: Vec<Member>,
    /// How far the revision jumps ahead of the backup's. If `None`, the jump is computed from the
    /// wall clock.
    pub revision_jump: Option<u64>,
    /// Whether the entries after a gap in a damaged log are applied too.
    pub skips_missing: bool,
}

#[derive(Clone, Debug)]
pub struct Restored {
    pub backup: BackupHeader,
    /// The revision that the new cluster begins with.
    pub revision: u64,
    /// The number of restored keys, including claims.
    pub keys: u64,
    pub sessions: u64,
    /// Users who had a password in etcd, and need a new one here.
    pub without_password: Vec<String>,
    /// The entries that the restore couldn't read from a damaged or torn data directory.
    pub missing: Missing,
}

/// Creates a member's data directory from `file`. This call blocks.
///
/// `file` is a Ringfence backup, or a snapshot that etcd's tools saved from a Ringfence or etcd
/// cluster. `file` may be a pipe, and `-` means standard input. It may also be a stopped member's
/// data directory, or a snapshot file from that directory.
pub fn restore(file: &Path, directory: &Path, founding: &Founding) -> Result<Restored, RestoreError> {
    let input = open(file)?;
    let begun = Begun::in_directory(directory)?;
    let (Found { header, state, without_password }, origin, missing) = match read(file, input, directory, founding) {
        Ok(read) => read,
        Err(error) => {
            begun.take_back();
            return Err(error);
        }
    };
    let at = |error| RestoreError::Io { path: directory.to_owned(), error };
    write(directory, founding, origin, &state).map_err(at)?;
    begun.finish().map_err(at)?;
    let stats = state.read(&Stats).unwrap_or_default();
    let (revision, keys, sessions) = (stats.revision, stats.keys, stats.sessions);
    Ok(Restored { backup: header, revision, keys, sessions, without_password, missing })
}

const STANDARD_INPUT: &str = "-";

/// Returns the backup's name for error messages.
fn name(file: &Path) -> PathBuf {
    if file == Path::new(STANDARD_INPUT) { "standard input".into() } else { file.to_owned() }
}

fn open(file: &Path) -> Result<File, RestoreError> {
    let opened = match file == Path::new(STANDARD_INPUT) {
        true => io::stdin().as_fd().try_clone_to_owned().map(File::from),
        false => File::open(file),
    };
    opened.map_err(|error| RestoreError::File { file: name(file), error })
}

/// Reads the new cluster's initial state from the backup.
fn read(
    file: &Path,
    input: File,
    directory: &Path,
    founding: &Founding,
) -> Result<(Found, Origin, Missing), RestoreError> {
    let file = name(file);
    let (found, missing) = match input.metadata().map_err(|error| unreadable(file.clone(), error))?.is_dir() {
        true => survivor::read_directory(&file, directory, founding.skips_missing)?,
        false => (find(input, directory).map_err(|error| unreadable(file.clone(), error))?, Missing::default()),
    };
    if found.header.cluster == founding.cluster {
        return Err(RestoreError::SameCluster(founding.cluster_name.clone()));
    }
    let now_us = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_micros() as u64);
    let jump = founding.revision_jump.unwrap_or_else(|| jump_by_clock(&found.header, now_us));
    let origin = restored::origin(&file.display().to_string(), &found.header, &found.state);
    let mut state = found.state.restored_from_backup(jump)?;
    // Raise the feature level now. A backup is written at the oldest level that can represent its
    // data. The leader would raise the level and generate the instance id too, but only after all
    // members have answered.
    state.apply(&Entry { requests: vec![Command::RaiseLevel { level: LEVEL_NEWEST }.into()], ..Entry::default() });
    Ok((Found { state, ..found }, origin, missing))
}

/// Returns a jump that raises the revision to at least the current time in microseconds since 1970.
/// No cluster makes a million changes a second, so a later restore begins above all tokens that an
/// earlier restored cluster has issued. Until the year 2255, such revisions stay below 2^53, so
/// JavaScript represents them exactly.
///
/// If the backup comes from a recently restored cluster, its revision is less than
/// [`REVISION_JUMP`] behind the clock, so the minimum jump applies. The backup's age is added to
/// that minimum, so that a later restore of the same backup still begins higher.
fn jump_by_clock(backup: &BackupHeader, now_us: u64) -> u64 {
    // A snapshot from etcd doesn't say when it was taken, so assume that it is new.
    let taken_us = if backup.taken_wall_ms == 0 { now_us } else { backup.taken_wall_ms.saturating_mul(1000) };
    now_us.saturating_sub(backup.revision).max(REVISION_JUMP + now_us.saturating_sub(taken_us))
}

/// Reads a backup or snapshot file, and detects its format from the first bytes.
fn find(input: File, directory: &Path) -> io::Result<Found> {
    page_cache::reload(&input)?;
    let is_file = input.metadata()?.is_file();
    let mut input = BufReader::new(input);
    if input.fill_buf()?.starts_with(format::MAGIC) {
        return survivor::read_snapshot(input);
    }
    // etcd's database begins with its first page's number, which is 0. Anything else is read as one
    // of our backups.
    if input.fill_buf()?.first() != Some(&0) {
        let (header, state) = backup::read(input)?;
        return Ok(Found { header, state, without_password: Vec::new() });
    }
    let mut database = match is_file {
        true => input.into_inner(),
        // etcd's database needs random access, so copy piped input into a temporary file. The file
        // has no name, and disappears with this process.
        false => {
            let mut copy = tempfile::tempfile_in(directory)?;
            io::copy(&mut input, &mut copy)?;
            copy
        }
    };
    database.rewind()?;
    backup_etcd::read(database)
}

/// A data directory in which a restore has begun: its marker file is durable.
struct Begun<'a> {
    directory: &'a Path,
    /// The directories that this restore created, innermost first.
    made: Vec<PathBuf>,
    /// True if this restore created the marker, and false if an earlier restore left it behind.
    marked: bool,
    _lock: File,
}

impl<'a> Begun<'a> {
    fn in_directory(directory: &'a Path) -> Result<Self, RestoreError> {
        let at = |error| StartError::Io { path: directory.to_owned(), error };
        let made = directory::create(directory).map_err(at)?;
        let marker = directory.join(RESTORING);
        let marked = !marker.try_exists().map_err(at)?;
        if marked {
            refuse_contents(directory, marked)?;
        }
        // Sync the marker before the parent directories, or a power cut could leave the data
        // directory without the marker.
        let synced = File::create(&marker)
            .and_then(|marker| marker.sync_all())
            .and_then(|()| sync(directory))
            .and_then(|()| directory::sync_names(directory));
        let locked = synced.map_err(at).and_then(|()| disk::lock(directory));
        // Check the contents again under the lock, because a server may have started meanwhile.
        let locked =
            locked.map_err(RestoreError::from).and_then(|lock| refuse_contents(directory, marked).map(|()| lock));
        match locked {
            Ok(lock) => Ok(Self { directory, made, marked, _lock: lock }),
            Err(error) => {
                take_back(directory, &made, marked);
                Err(error)
            }
        }
    }

    /// Undoes the preparation. Call this only before any data has been written.
    fn take_back(self) {
        if !self.made.is_empty() {
            let _ = fs::remove_file(self.directory.join(LOCK));
        }
        take_back(self.directory, &self.made, self.marked);
    }

    /// Completes the restore by removing the marker.
    fn finish(self) -> io::Result<()> {
        directory::give_all_to_owner(self.directory)?;
        fs::remove_file(self.directory.join(RESTORING))?;
        sync(self.directory)
    }
}

/// Undoes the preparation. Errors are ignored: if the marker can't be removed, a server refuses to
/// start and names the reason.
fn take_back(directory: &Path, made: &[PathBuf], marked: bool) {
    if marked {
        let _ = fs::remove_file(directory.join(RESTORING)).and_then(|()| sync(directory));
    }
    made.iter().all(|made| fs::remove_dir(made).is_ok());
}

/// Refuses a directory that isn't empty. Ignores a lock file, and the marker of an earlier restore
/// that ended before it wrote anything.
fn refuse_contents(path: &Path, marked: bool) -> Result<(), RestoreError> {
    let (own, other) = directory::contents(path).map_err(|error| StartError::Io { path: path.to_owned(), error })?;
    let written = own.iter().find(|name| ![RESTORING, LOCK].contains(name));
    if written.is_some() && !marked {
        return Err(StartError::HalfRestored { path: path.to_owned() }.into());
    }
    match other.or(written.map(|name| (*name).to_owned())) {
        Some(found) => Err(RestoreError::NotEmpty { path: path.to_owned(), found }),
        None => Ok(()),
    }
}

fn write(directory: &Path, founding: &Founding, origin: Origin, state: &State) -> io::Result<()> {
    let held = Held::open(directory).map_err(io::Error::other)?;
    let files = Arc::new(RealFiles::open(&held)?);
    let disk =
        FirstDisk { cluster: founding.cluster, member: &founding.founder, others: &founding.others, origin, state };
    disk.write(files, &Candidate::open(&held)?.accept()?)
}

fn sync(directory: &Path) -> io::Result<()> {
    File::open(directory)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_restore_of_any_backup_begins_higher() {
        const NOW_US: u64 = 1_800_000_000_000_000;
        // The three backups come from a normally founded cluster, from etcd, and from a cluster
        // that was restored one second before its backup was taken.
        for (revision, taken_us) in [(7, NOW_US - 5_000_000), (7, 0), (NOW_US - 6_000_000, NOW_US - 5_000_000)] {
            let backup = BackupHeader { revision, taken_wall_ms: taken_us / 1000, ..BackupHeader::default() };
            let first = |now_us| revision + jump_by_clock(&backup, now_us);
            assert!((NOW_US.max(revision + REVISION_JUMP)..1 << 53).contains(&first(NOW_US)), "{backup:?}");
            assert_eq!(first(NOW_US + 1_000_000), first(NOW_US) + 1_000_000, "{backup:?}");
            assert!(first(0) >= revision + REVISION_JUMP, "the clock is unset");
        }
    }
}
