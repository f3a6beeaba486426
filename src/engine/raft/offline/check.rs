//! Checks a data directory offline: its identity, log, marks and snapshots.
//!
//! The check changes nothing in the directory. sled writes to a database when opening it, so the
//! check opens a copy of the log. After finding damage, the check continues and reads everything
//! that is readable. The server uses the same code to decide whether it may start on a directory.

use std::{
    fs::{self, File, TryLockError},
    io,
    path::{Path, PathBuf},
};

use ringfence_core::query::Stats;
use ringfence_machine::folder::Folder;
use ringfence_proto::storage as pb;

use crate::{
    StartError,
    failure::is_disks_fault,
    storage::{
        backends::{
            Flaw, Mark, layout,
            recovery::{self, Recovered},
            replacement,
        },
        disk::{
            self, directory,
            examination::{expect_one_instance, unsteady, until_readings_agree},
            misplaced,
            verdict::{self, Contents, Verdict},
        },
        log_store::scan::{self, Scan},
        paths::{Paths, RESTORING, SNAPSHOTS},
        snapshots::{SUFFIX, files::reload, format},
    },
};

/// Advice for a directory on which a server refuses to start.
pub const REPLACE: &str = crate::errors::REMEDY;
/// Advice for a damaged snapshot when another snapshot is intact.
const SPARE: &str = "nothing is lost: the server starts from another snapshot and the log, and then writes a new one and \
                     moves this file into .damaged. Check the disk";
/// Advice for a quarantined member's directory.
const QUARANTINE: &str = "move the directory away, and start the member with an empty one. Keep this one: it may hold \
                          acknowledged writes that the cluster has lost";

/// The reason why the check couldn't run. The error's message tells the operator what to do.
#[derive(Debug, thiserror::Error)]
pub enum CheckError {
    #[error("{path} is not the data directory of a member: {what}; pass the directory that is set as data_dir", path = .path.display())]
    NotData { path: PathBuf, what: String },
    #[error(transparent)]
    Start(#[from] StartError),
    #[error("{path}: this user may not read it; check it as root, or as the user that the server runs as", path = .0.display())]
    Denied(PathBuf),
    #[error("{path}: {error}; the disk has failed, so read the kernel's log", path = .path.display())]
    Disk { path: PathBuf, error: io::Error },
    #[error("{path}: {error}; check that it may be read, and that there is space for the copy (set TMPDIR to use another directory)", path = .path.display())]
    Io { path: PathBuf, error: io::Error },
}

impl CheckError {
    fn of(path: &Path, error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::PermissionDenied => Self::Denied(path.to_owned()),
            _ if is_disks_fault(&error) => Self::Disk { path: path.to_owned(), error },
            _ => Self::Io { path: path.to_owned(), error },
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    pub file: PathBuf,
    /// A description of the damage, with its index or byte offset.
    pub what: String,
    /// Advice for the operator.
    pub next: &'static str,
}

/// An intact snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Snapshot {
    pub name: String,
    /// The index of the last entry that the snapshot covers.
    pub index: u64,
    pub revision: u64,
    pub keys: u64,
    /// The file's size in bytes.
    pub bytes: u64,
}

#[derive(Clone, Debug, Default)]
pub struct Report {
    /// The directory holds no data yet: the very first start was interrupted, and the next start
    /// begins from scratch.
    pub unused: bool,
    /// The cluster's id; 0 if that can't be read.
    pub cluster: u64,
    /// The node's id; 0 if that can't be read.
    pub node: u64,
    /// The size of the log's temporary copy, in bytes.
    pub copied_bytes: u64,
    pub entries: u64,
    /// The index of the last entry, even if it was purged; 0 if there is none.
    pub last_index: u64,
    /// The term of the stored vote.
    pub term: u64,
    /// The index of the last purged entry.
    pub purged_index: u64,
    /// The intact snapshots, oldest first.
    pub snapshots: Vec<Snapshot>,
    /// Whether a server would refuse to start on this directory. A server still starts if the
    /// member is quarantined, or if the only damage is in a snapshot that the server doesn't need.
    pub refused: bool,
    /// Whether the member is quarantined. If so, a server starts on this directory, but neither
    /// serves clients nor votes.
    pub quarantined: bool,
    pub damage: Vec<Damage>,
}

/// Checks a data directory. The log is copied into the directory `copies`. This call blocks.
///
/// # Errors
/// See [`CheckError`]. Damage is listed in the report, not returned as an error.
///
/// # Panics
/// sled panics on some kinds of damage. See [`disk::stay_if_recovering`].
pub fn check(directory: &Path, copies: &Path) -> Result<Report, CheckError> {
    examine(directory, copies).map(|examined| examined.report)
}

pub(crate) struct Examined {
    pub report: Report,
    /// The open copy of the log; `None` if the log is damaged.
    pub log: Option<Recovered>,
    /// The directory's lock file, which keeps servers from starting on the directory.
    pub lock: Option<File>,
}

/// Checks a directory like [`check`]. Also returns the directory's lock and the open log, for a
/// caller that reads the data afterwards.
pub(crate) fn examine(directory: &Path, copies: &Path) -> Result<Examined, CheckError> {
    let damage = |read: &Result<Examined, CheckError>| {
        read.as_ref().ok().filter(|read| read.report.refused).map(|read| read.report.damage.clone())
    };
    until_readings_agree(|| read_once(directory, copies), damage)
        .unwrap_or_else(|| Err(CheckError::of(directory, unsteady())))
}

fn read_once(directory: &Path, copies: &Path) -> Result<Examined, CheckError> {
    let (own, paths) = (contents(directory)?, Paths::new(directory));
    let lock = lock(directory)?;
    let mut report = Report::default();
    if own.contains(&RESTORING) {
        let what = "a restore into this directory was cut off".to_owned();
        let next = "empty the directory, and restore again";
        report.damage.push(Damage { file: paths.restoring(), what, next });
        return Ok(Examined { report: Report { refused: true, ..report }, log: None, lock });
    }
    disk::expect_link_targets(&paths)?;
    let log = verdict::expect_files(&paths).and_then(|()| read_log(&paths, copies, &mut report));
    let log = match log {
        Err(error) if error.kind() == io::ErrorKind::Unsupported => {
            Err(Flaw::new(&paths.log().db(), &error.to_string()))
        }
        Err(error) => Err(Flaw::of(&error, &paths.log().db()).ok_or_else(|| CheckError::of(directory, error))?),
        Ok(log) => Ok(log),
    };
    let instance = log.as_ref().ok().and_then(|(_, identity, _)| identity.as_ref()).map_or(0, |found| found.instance);
    let unreadable =
        if own.contains(&SNAPSHOTS) { check_snapshots(&paths, instance, &mut report)? } else { Vec::new() };
    let covered = report.snapshots.iter().map(|snapshot| snapshot.index).max();
    let verdict = match &log {
        Ok((_, identity, scan)) => {
            let contents = Contents { identity: identity.as_ref(), log: scan, covered, unreadable: unreadable.last() };
            contents.verdict(directory)
        }
        Err(flaw) => Verdict::Refused(flaw.clone()),
    };
    report.unused = verdict == Verdict::Empty;
    if report.unused {
        expect_in_place(directory)?;
    }
    if let Verdict::Refused(Flaw { file, what }) = verdict {
        report.refused = true;
        report.damage.push(Damage { file, what, next: REPLACE });
    }
    if report.quarantined {
        let what = match &log {
            Ok((_, Some(identity), _)) if !identity.quarantine_reason.is_empty() => identity.quarantine_reason.clone(),
            _ => "its member is quarantined, because its state differs from the majority's".to_owned(),
        };
        report.damage.push(Damage { file: directory.to_owned(), what, next: QUARANTINE });
    }
    for Flaw { file, what } in unreadable {
        if report.damage.iter().all(|known| known.file != file) {
            report.damage.push(Damage { file, what, next: if report.refused { REPLACE } else { SPARE } });
        }
    }
    Ok(Examined { report, log: log.ok().map(|(engine, ..)| engine), lock })
}

/// Returns the names of the files and subdirectories that a member created in the directory.
fn contents(directory: &Path) -> Result<Vec<&'static str>, CheckError> {
    let not_data = |what: &str| CheckError::NotData { path: directory.to_owned(), what: what.to_owned() };
    match directory::contents(directory) {
        Ok((own, None)) if own.is_empty() => Err(not_data("it is empty")),
        Ok((own, _)) if own.is_empty() => {
            expect_in_place(directory).and(Err(not_data("no server has ever started in it")))
        }
        Ok((own, _)) => Ok(own),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Err(not_data("it isn't there")),
        Err(error) if error.kind() == io::ErrorKind::NotADirectory => Err(not_data("it is not a directory")),
        Err(error) => Err(CheckError::of(directory, error)),
    }
}

/// Checks that no member's files lie below or above a directory that holds no data itself.
fn expect_in_place(directory: &Path) -> Result<(), CheckError> {
    let Some(found) = misplaced::member_data(directory) else { return Ok(()) };
    let what = format!("a member's files are in {}", found.display());
    Err(CheckError::NotData { path: directory.to_owned(), what })
}

/// Locks the directory so that no server starts during the check. Never creates the lock file: if
/// that file doesn't exist, no server can be running.
pub(crate) fn lock(directory: &Path) -> Result<Option<File>, CheckError> {
    let path = Paths::new(directory).lock();
    let file = match File::open(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened.map_err(|error| CheckError::of(&path, error))?,
    };
    // NFS gives an exclusive lock only on a file that is open for writing.
    match file.try_lock_shared() {
        Ok(()) => Ok(Some(file)),
        Err(TryLockError::WouldBlock) => Err(StartError::InUse { path: directory.to_owned() }.into()),
        Err(TryLockError::Error(error)) => Err(CheckError::of(&path, error)),
    }
}

/// Recovers a copy of the log, and checks its marks and records.
fn read_log(paths: &Paths, copies: &Path, report: &mut Report) -> io::Result<(Recovered, Option<pb::Identity>, Scan)> {
    let copy = replacement::begin(&Folder::open(copies)?)?;
    report.copied_bytes = layout::look_up(&layout::current(paths)?.db())?.map_or(0, |file| file.len());
    let engine = recovery::in_copy(paths, copy.path())?;
    let identity = scan::mark::<pb::Identity>(engine.log(), Mark::Identity)?;
    if let Some(identity) = &identity {
        if identity.format > disk::FORMAT {
            let (found, newest) = (identity.format, disk::FORMAT);
            let what = format!("it has format {found}, and this version reads up to {newest}; run the newer version");
            return Err(io::Error::new(io::ErrorKind::Unsupported, what));
        }
        (report.cluster, report.node) = (identity.cluster, identity.node);
        report.quarantined = identity.quarantined_wall_ms != 0;
    }
    let scan = Scan::of(engine.log())?;
    report.term = scan.vote.map_or(0, |vote| vote.leader_id.term);
    report.purged_index = scan.purged.map_or(0, |purged| purged.index);
    report.last_index = scan.end().unwrap_or(0);
    report.entries = scan.last.map_or(0, |last| last.index + 1 - scan.first());
    Ok((engine, identity, scan))
}

/// Adds the intact snapshots to the report, and returns the flaws of the damaged snapshots, oldest
/// first.
fn check_snapshots(paths: &Paths, instance: u64, report: &mut Report) -> Result<Vec<Flaw>, CheckError> {
    let place = paths.snapshots();
    let at = |error| CheckError::of(&place, error);
    let mut names = Vec::new();
    for entry in fs::read_dir(&place).map_err(at)? {
        names.extend(entry.map_err(at)?.file_name().into_string().ok().filter(|name| name.ends_with(SUFFIX)));
    }
    names.sort();
    let mut damaged = Vec::new();
    for name in names {
        let file = place.join(&name);
        match check_snapshot(&file, report.cluster) {
            Ok((snapshot, found)) => {
                expect_one_instance(found, instance, place.clone())?;
                report.snapshots.push(Snapshot { name, ..snapshot });
            }
            Err(error) if format::is_of_other_cluster(&error) => {
                return Err(StartError::OtherHistory { path: place }.into());
            }
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => return Err(at(error)),
            Err(error) if error.raw_os_error().is_some() || is_disks_fault(&error) => {
                return Err(CheckError::of(&file, error));
            }
            Err(error) => damaged.push(Flaw::new(&file, &error.to_string())),
        }
    }
    Ok(damaged)
}

/// Also returns the instance id of the snapshot's cluster.
fn check_snapshot(file: &Path, cluster: u64) -> io::Result<(Snapshot, u64)> {
    reload(file)?;
    let input = File::open(file)?;
    let bytes = input.metadata()?.len();
    let (found, meta, state) = format::read_any(&mut io::BufReader::new(input))?;
    if cluster != 0 {
        format::expect_cluster(found, cluster)?;
    }
    let stats = state.read(&Stats).map_err(io::Error::other)?;
    let index = meta.last_log_id.map_or(0, |last| last.index);
    Ok((Snapshot { name: String::new(), index, revision: stats.revision, keys: stats.keys, bytes }, state.instance()))
}
