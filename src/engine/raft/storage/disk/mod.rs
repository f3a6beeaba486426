//! Opens a node's disk: its identity, log and snapshots.

use std::{
    fs::{self, File, TryLockError},
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use ringfence_core::levels::{LEVEL_NEWEST, file_format};
use ringfence_proto::storage as pb;

use super::{
    backends::{Flaw, LogEngine, Mark, disk::DiskEngine, layout},
    free_space::FreeSpace,
    growth::Growth,
    identity::{StoredIdentity, random_id},
    log_store::{
        LogStore, record,
        scan::{self, Scan},
    },
    progress::Progress,
    snapshots::{
        Snapshots,
        files::{Files, RealFiles},
    },
    stall::Stall,
};
use crate::{DataPlace, NodeSettings, StartError, failure::Failure};

pub mod directory;
pub(crate) mod misplaced;
pub(crate) mod verdict;

use verdict::{Contents, Verdict};

/// The newest format of a data directory.
pub const FORMAT: u32 = file_format(LEVEL_NEWEST);

/// An open disk. Clones share it.
#[derive(Clone)]
pub struct Disk {
    /// The cluster and node that own the data.
    pub identity: StoredIdentity,
    pub log: LogStore,
    pub snapshots: Snapshots,
    pub free_space: Arc<FreeSpace>,
    pub stall: Arc<Stall>,
    /// The log's growth since the last snapshot.
    pub growth: Arc<Growth>,
    /// The directory's lock file. A node takes it out, so that its tasks' clones don't hold it.
    pub lock: Option<Arc<File>>,
}

impl Disk {
    /// Fits the log's limits to a snapshot that was just written or installed.
    pub(crate) async fn follow_snapshot(&self) {
        self.log.keep_above(self.snapshots.read_previous_covered().await.unwrap_or(u64::MAX));
        self.growth.scale(self.snapshots.plain_bytes(), self.free_space.spare_bytes());
    }
}

/// Opens the disk and verifies all of its contents. This call blocks.
pub fn open(settings: &NodeSettings, failure: Arc<Failure>) -> Result<Disk, StartError> {
    open_with(settings, failure, &Progress::default())
}

/// Opens the disk like [`open`], and notes its steps in `progress`.
pub fn open_with(settings: &NodeSettings, failure: Arc<Failure>, progress: &Progress) -> Result<Disk, StartError> {
    let path = match &settings.data {
        DataPlace::Directory(path) => path.clone(),
        DataPlace::Memory(_) => PathBuf::from("memory"),
    };
    let at = |error| start_error(&path, error);
    let in_log = |error| match Flaw::of(&error, &path.join("log").join("db")) {
        Some(flaw) => damaged(flaw),
        // sled locks the database too. That lock still detects a running server if the file named
        // `lock` was deleted.
        None if error.kind() == io::ErrorKind::WouldBlock => StartError::InUse { path: path.clone() },
        None => at(error),
    };
    let free_space = FreeSpace::new(settings.data.clone(), settings.disk_reserve_bytes).map_err(at)?;
    let mut on_disk = None;
    let (engine, files, lock): (Arc<dyn LogEngine>, Arc<dyn Files>, _) = match &settings.data {
        DataPlace::Directory(path) => {
            directory::make(path).map_err(at)?;
            let lock = lock(path)?;
            if path.join(directory::RESTORING).try_exists().map_err(at)? {
                return Err(StartError::HalfRestored { path: path.clone() });
            }
            expect_link_targets(path)?;
            verdict::expect_files(path).map_err(in_log)?;
            // Refuse before the log is created, so that the operator can move the files into place.
            if !layout::exists(&path.join("log").join("db")).map_err(at)? {
                misplaced::expect_none(path, !settings.joins)?;
            }
            let engine = on_disk.insert(Arc::new(DiskEngine::open(&path.join("log")).map_err(in_log)?));
            let snapshots = path.join("snapshots");
            let files = RealFiles::open(&snapshots).map_err(|error| start_error(&snapshots, error))?;
            (engine.clone(), Arc::new(files), Some(Arc::new(lock)))
        }
        DataPlace::Memory(disk) => {
            disk.reload_log().map_err(at)?;
            (Arc::new(disk.open()), Arc::new(disk.open()), None)
        }
    };
    if lock.is_some() {
        directory::give_all_to_owner(&path).map_err(at)?;
    }
    let identity = scan::mark::<pb::Identity>(&*engine, Mark::Identity).map_err(in_log)?;
    identity.as_ref().map_or(Ok(()), |identity| expect_own(identity, settings, &path))?;
    let scan = Scan::of(&*engine).map_err(in_log)?;
    let (snapshots, unreadable) = Snapshots::open_with(files, settings.cluster, progress).map_err(at)?;
    let unreadable = unreadable.into_iter().map(|flaw| Flaw { file: path.join("snapshots").join(flaw.file), ..flaw });
    let unreadable: Vec<Flaw> = unreadable.collect();
    let covered = snapshots.current().and_then(|(meta, _)| meta.last_log_id).map(|last| last.index);
    let contents = Contents { identity: identity.as_ref(), log: &scan, covered, unreadable: unreadable.first() };
    match contents.verdict(&path) {
        Verdict::Refused(flaw) => return Err(damaged(flaw)),
        Verdict::Empty if lock.is_some() => misplaced::expect_none(&path, !settings.joins)?,
        Verdict::Empty | Verdict::Whole => {}
    }
    for flaw in unreadable {
        tracing::warn!(%flaw, "a snapshot is damaged; the one before it and the log after that are used");
    }
    on_disk.map_or(Ok(()), |engine| engine.remove_tail()).map_err(at)?;
    let identity = identity.map_or_else(|| write_identity(&*engine, settings), Ok).map_err(at)?;
    snapshots.remove_unfinished().map_err(at)?;
    let stall = Arc::new(Stall::default());
    let growth = Growth::new(settings.snapshot_entries, settings.snapshot_bytes, settings.snapshot_scaling);
    growth.scale(snapshots.plain_bytes(), free_space.spare_bytes());
    growth.start(settings.id, scan.after(covered.unwrap_or(0)));
    snapshots.replace_through(growth.clone());
    let log = LogStore::open(engine, scan, failure, growth.clone(), free_space.clone(), stall.clone()).map_err(at)?;
    let identity = StoredIdentity::new(identity, log.clone());
    Ok(Disk { identity, log, snapshots, free_space, stall, growth, lock })
}

/// For panic hooks: if the panicking thread is opening a log, returns an error that reports the log
/// as damaged.
pub fn damage_behind_panic() -> Option<StartError> {
    crate::storage::backends::disk::damage_behind_panic().map(damaged)
}

/// Locks the directory for this process. The lock is held until the returned file is closed.
pub fn lock(directory: &Path) -> Result<File, StartError> {
    let path = directory.join(directory::LOCK);
    let file = File::create(&path).map_err(|error| start_error(&path, error))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(StartError::InUse { path: directory.to_owned() }),
        Err(TryLockError::Error(error)) => Err(start_error(&path, error)),
    }
}

/// Refuses a link to a volume that isn't mounted, whose files would otherwise count as lost.
pub(crate) fn expect_link_targets(directory: &Path) -> Result<(), StartError> {
    for name in ["log", "log/db", "log/conf", "log.synced", "snapshots"] {
        let link = directory.join(name);
        let Ok(target) = fs::read_link(&link) else { continue };
        if !layout::exists(&link).map_err(|error| start_error(&link, error))? {
            return Err(StartError::DanglingLink { link, target });
        }
    }
    Ok(())
}

fn write_identity(engine: &dyn LogEngine, settings: &NodeSettings) -> io::Result<pb::Identity> {
    let identity = pb::Identity {
        format: file_format(0),
        cluster: settings.cluster,
        node: settings.id,
        disk: random_id(),
        ..pb::Identity::default()
    };
    engine.write(&[record::mark(Mark::Identity, &identity)])?;
    engine.sync()?;
    Ok(identity)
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

fn damaged(Flaw { file, what }: Flaw) -> StartError {
    StartError::Damaged { place: file.display().to_string(), what }
}

pub(crate) fn start_error(path: &Path, error: io::Error) -> StartError {
    Flaw::of(&error, path).map_or_else(|| StartError::Io { path: path.to_owned(), error }, damaged)
}
