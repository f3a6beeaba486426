//! Reads a member's log and snapshots, and judges them. Changes none of their bytes.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use ringfence_core::levels::{LEVEL_NEWEST, file_format};
use ringfence_proto::storage as pb;

use super::{
    directory, misplaced,
    verdict::{self, Contents, Verdict},
};
use crate::{
    MemoryDisk, NodeSettings, StartError,
    errors::start_error,
    storage::{
        backends::{
            Flaw, LogEngine, Mark, ReadLog, candidate::Candidate, layout, memory::Handle, reader::salvage::Salvaged,
        },
        held::Held,
        identity::replaces,
        log_store::scan::{self, Scan},
        paths::Paths,
        progress::Progress,
        repair::{home::Home, rules::Cause},
        snapshots::{
            Snapshots,
            files::{Files, RealFiles},
            format,
        },
    },
    types::LogId,
};

/// The newest format of a data directory.
pub const FORMAT: u32 = file_format(LEVEL_NEWEST);
/// How often a start reads a directory whose readings differ.
const READINGS_MAX: usize = 3;
const REPLACED: &str = "it is a disk that was replaced, and lacks what the member has acknowledged since";

/// A member's disk, which this process has to itself.
pub enum Place {
    Directory(Arc<Held>),
    Memory(MemoryDisk),
}

impl Place {
    pub fn held(&self) -> Option<&Arc<Held>> {
        match self {
            Self::Directory(held) => Some(held),
            Self::Memory(_) => None,
        }
    }

    /// Tells a folder that is absent or outdated, as after a late mount, from damage.
    pub fn cause_of(&self, flaw: &Flaw) -> Cause {
        let is_mixed_up = |paths: &Paths| {
            let log = paths.log().folder;
            // A snapshot that can't be read has a flaw under its own name.
            flaw.file == paths.snapshots()
                || !log.exists()
                || directory::is_fresh(&log)
                || Salvaged::is_of_other_log(paths)
        };
        match flaw.what == REPLACED || self.held().is_some_and(|held| is_mixed_up(&held.paths)) {
            true => Cause::WrongFolder,
            false => Cause::Damage,
        }
    }

    pub fn home(&self) -> Arc<dyn Home> {
        match self {
            Self::Directory(held) => held.clone(),
            Self::Memory(disk) => Arc::new(disk.open()),
        }
    }
}

/// A directory that is whole or empty.
pub struct Examined {
    pub log: Log,
    pub identity: Option<pb::Identity>,
    pub scan: Scan,
    pub snapshots: Snapshots,
}

/// A log that has only been read.
pub enum Log {
    Directory(Box<Candidate>, Arc<Held>),
    Memory(Handle),
}

impl Log {
    fn reader(&self) -> &dyn ReadLog {
        match self {
            Self::Directory(candidate, _) => candidate.log(),
            Self::Memory(handle) => handle,
        }
    }

    /// Accepts the directory, and opens its log for writing.
    pub fn accept(self) -> Result<Arc<dyn LogEngine>, StartError> {
        let (candidate, held) = match self {
            Self::Directory(candidate, held) => (candidate, held),
            Self::Memory(handle) => return Ok(Arc::new(handle)),
        };
        let paths = &held.paths;
        let engine = candidate.accept().map_err(|error| in_log(paths, error))?;
        RealFiles::open(&held).map_err(|error| start_error(&paths.snapshots(), error))?;
        held.close_to_others();
        let finished = engine.remove_tail().and_then(|()| directory::give_all_to_owner(&paths.directory));
        finished.map_err(|error| start_error(&paths.directory, error))?;
        Ok(Arc::new(engine))
    }
}

/// Repeats `reading` until it finds no damage, or the same damage twice. One failed or wrong read
/// can look like damage, above all to sled.
pub fn until_readings_agree<T, D: PartialEq, E>(
    mut reading: impl FnMut() -> Result<T, E>,
    damage: impl Fn(&Result<T, E>) -> Option<D>,
) -> Option<Result<T, E>> {
    let mut earlier = None;
    for _ in 0..READINGS_MAX {
        let read = reading();
        match damage(&read) {
            Some(found) if earlier.as_ref() != Some(&found) => earlier = Some(found),
            _ => return Some(read),
        }
    }
    None
}

/// The error for a directory whose readings never agree.
pub fn unsteady() -> io::Error {
    io::Error::new(io::ErrorKind::ResourceBusy, "each reading of its files gives another result")
}

/// Examines the member's disk. `founds` says whether an empty one may found a cluster.
///
/// # Errors
/// [`StartError::Damaged`] only if two readings agree on the damage.
pub fn examine(
    settings: &NodeSettings,
    place: &Place,
    founds: bool,
    progress: &Progress,
) -> Result<Examined, StartError> {
    let damage = |read: &Result<Examined, StartError>| read.as_ref().err().and_then(StartError::flaw);
    until_readings_agree(|| read_once(settings, place, founds, progress), damage)
        .unwrap_or_else(|| Err(start_error(&place.home().paths().directory, unsteady())))
}

fn read_once(
    settings: &NodeSettings,
    place: &Place,
    founds: bool,
    progress: &Progress,
) -> Result<Examined, StartError> {
    let paths = &place.home().paths();
    let (path, in_log) = (&paths.directory, |error| in_log(paths, error));
    let at = |error| start_error(path, error);
    let (log, files): (Log, Arc<dyn Files>) = match place {
        Place::Directory(held) => {
            let files = RealFiles::at(held).map_err(|error| start_error(&paths.snapshots(), error))?;
            verdict::expect_files(paths).map_err(in_log)?;
            // Refuse before the log is created, so that the operator can move the files into place.
            if !layout::current(paths).and_then(|log| layout::exists(&log.db())).map_err(at)? {
                misplaced::expect_none(path, founds)?;
            }
            (Log::Directory(Box::new(Candidate::open(held).map_err(in_log)?), held.clone()), Arc::new(files))
        }
        Place::Memory(disk) => {
            disk.reload_log().map_err(at)?;
            (Log::Memory(disk.open()), Arc::new(disk.open()))
        }
    };
    let identity = scan::mark::<pb::Identity>(log.reader(), Mark::Identity).map_err(in_log)?;
    identity.as_ref().map_or(Ok(()), |identity| expect_own(identity, settings, path))?;
    let scan = Scan::of(log.reader()).map_err(in_log)?;
    let (snapshots, mut skipped) = Snapshots::open(files, settings.cluster, progress).map_err(at)?;
    if skipped.iter().any(|(_, error)| format::is_of_other_cluster(error)) {
        return Err(StartError::OtherHistory { path: paths.snapshots() });
    }
    let instance = snapshots.current().and_then(|(_, file)| file.instance()).unwrap_or(0);
    expect_one_instance(instance, identity.as_ref().map_or(0, |identity| identity.instance), paths.snapshots())?;
    let flaw = |(name, error): &(String, io::Error)| Flaw::new(&paths.snapshots().join(name), &error.to_string());
    let unreadable: Vec<Flaw> = skipped.iter().map(flaw).collect();
    let last_covered = snapshots.current().and_then(|(meta, _)| meta.last_log_id);
    let covered = last_covered.map(|last| last.index);
    let contents = Contents { identity: identity.as_ref(), log: &scan, covered, unreadable: unreadable.first() };
    match contents.verdict(path) {
        Verdict::Refused(flaw) => {
            // A snapshot that the disk has failed to read may be whole.
            skipped.retain(|(_, error)| Flaw::of(error, path).is_none());
            let failed = skipped.pop().map(|(name, error)| start_error(&paths.snapshots().join(name), error));
            return Err(failed.unwrap_or_else(|| flaw.into()));
        }
        Verdict::Empty if matches!(log, Log::Directory(..)) => misplaced::expect_none(path, founds)?,
        Verdict::Empty | Verdict::Whole => {}
    }
    if identity.as_ref().is_some_and(|identity| is_replaced(identity, scan.last.or(scan.purged).max(last_covered))) {
        return Err(Flaw::new(path, REPLACED).into());
    }
    for flaw in unreadable {
        tracing::warn!(%flaw, "a snapshot can't be used; the one before it and the log after that are used");
    }
    Ok(Examined { log, identity, scan, snapshots })
}

/// Whether a member has learnt that another disk has replaced this one, whose log ends at `end`. A
/// quarantined member's files stay as they are.
fn is_replaced(identity: &pb::Identity, end: Option<LogId>) -> bool {
    let record = identity.disks.iter().find(|record| record.node == identity.node);
    let may_vote = (identity.takes_part || identity.founding) && identity.quarantined_wall_ms == 0;
    may_vote && record.is_some_and(|record| replaces(record, identity.disk, || end))
}

fn in_log(paths: &Paths, error: io::Error) -> StartError {
    match Flaw::of(&error, &paths.log().db()) {
        Some(flaw) => flaw.into(),
        // sled locks the database too. That lock still detects a running server if the file named
        // `lock` was deleted.
        None if error.kind() == io::ErrorKind::WouldBlock => StartError::InUse { path: paths.directory.clone() },
        None => start_error(&paths.directory, error),
    }
}

/// Checks that the stored identity belongs to this node, and that this release can read the data's
/// format.
pub(crate) fn expect_own(found: &pb::Identity, settings: &NodeSettings, path: &Path) -> Result<(), StartError> {
    let path = path.to_owned();
    if found.format > FORMAT {
        return Err(StartError::NewerFormat { path, found: found.format, newest: FORMAT });
    }
    if found.cluster != settings.cluster {
        return Err(StartError::OtherCluster { path, found: found.cluster, expected: settings.cluster });
    }
    if found.node != settings.id {
        return Err(StartError::OtherNode { path, found: found.node, expected: settings.id });
    }
    Ok(())
}

/// Checks that the files at `path` are of the same instance of the cluster as the member's others.
/// 0 stands for an instance that isn't known yet.
pub(crate) fn expect_one_instance(found: u64, own: u64, path: PathBuf) -> Result<(), StartError> {
    if found == own || found == 0 || own == 0 { Ok(()) } else { Err(StartError::OtherHistory { path }) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_held_lock_means_that_the_directory_is_in_use() {
        let paths = Paths::new(Path::new("data"));
        let is_in_use = |kind: io::ErrorKind| matches!(in_log(&paths, kind.into()), StartError::InUse { .. });
        assert!(is_in_use(io::ErrorKind::WouldBlock));
        assert!(!is_in_use(io::ErrorKind::PermissionDenied));
    }

    #[test]
    fn files_are_of_another_instance_only_if_both_are_known() {
        let fits = |(found, own)| expect_one_instance(found, own, PathBuf::new()).is_ok();
        assert_eq!([(7, 7), (0, 7), (7, 0), (7, 8)].map(fits), [true, true, true, false]);
    }

    #[test]
    fn damage_is_what_two_readings_agree_on() {
        let judge = |readings: &[Result<(), u8>]| {
            let mut readings = readings.iter().copied();
            until_readings_agree(|| readings.next().unwrap(), |read| read.err())
        };
        assert_eq!(judge(&[Ok(())]), Some(Ok(())));
        assert_eq!(judge(&[Err(1), Ok(())]), Some(Ok(())));
        assert_eq!(judge(&[Err(1), Err(1)]), Some(Err(1)));
        assert_eq!(judge(&[Err(1), Err(2), Err(2)]), Some(Err(2)));
        assert_eq!(judge(&[Err(1), Err(2), Err(3)]), None);
    }
}
