//! Opens a node's disk: its identity, log and snapshots.

use std::{
    fs::{self, File, TryLockError},
    io::{self, Write as _},
    path::Path,
    sync::Arc,
};

use ringfence_core::levels::file_format;
use ringfence_proto::storage as pb;

use super::{
    backends::{Flaw, LogEngine, Mark, layout},
    free_space::FreeSpace,
    growth::Growth,
    held::Held,
    identity::{StoredIdentity, random_id},
    log_store::{LogStore, record, scan::Scan},
    paths::Paths,
    progress::Progress,
    repair::{
        home::Home,
        member_file::{self, MemberFile},
        rules::Refusal,
        waiting::{self, Repair},
    },
    snapshots::Snapshots,
    stall::Stall,
    volumes,
};
use crate::{DataPlace, NodeSettings, StartError, errors::start_error, failure::Failure};

pub mod directory;
pub(crate) mod examination;
mod expected;
pub(crate) mod misplaced;
pub(crate) mod verdict;

pub use super::backends::recovery::stay_if_recovering;
pub use examination::FORMAT;
use examination::{Examined, Place, examine, expect_one_instance, expect_own};
pub use expected::Expected;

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
    pub(crate) home: Arc<dyn Home>,
    /// `None` for a disk in memory.
    held: Option<Arc<Held>>,
    /// Set if the member has started on damaged files.
    pub(crate) repair: Option<Arc<Repair>>,
}

/// The contents with which a member starts.
struct Opened {
    engine: Arc<dyn LogEngine>,
    identity: pb::Identity,
    scan: Scan,
    snapshots: Snapshots,
    repair: Option<Arc<Repair>>,
}

impl Disk {
    /// Fits the log's limits to a snapshot that was just written or installed.
    pub(crate) async fn follow_snapshot(&self) {
        self.log.keep_above(self.snapshots.read_previous_covered().await.unwrap_or(u64::MAX));
        self.growth.scale(self.snapshots.plain_bytes(), self.free_space.spare_bytes());
    }

    /// Returns what the member's next start must wait for; `None` for a disk in memory. This call
    /// blocks.
    pub(crate) fn expected(&self) -> Option<Expected> {
        Some(Expected::after(self.held.as_ref()?, &self.identity.member_file))
    }

    /// Returns the repair, for as long as the damaged files are in their place.
    pub(crate) fn waiting_repair(&self) -> Option<&Arc<Repair>> {
        self.repair.as_ref().filter(|repair| repair.is_waiting())
    }
}

/// Opens the disk and verifies all of its contents. This call blocks.
pub fn open(settings: &NodeSettings, failure: Arc<Failure>, progress: &Progress) -> Result<Disk, StartError> {
    let (lock, place) = match &settings.data {
        DataPlace::Directory(path) => (Some(Arc::new(enter(&Paths::new(path))?)), Place::Directory(Held::open(path)?)),
        DataPlace::Memory(disk) => (None, Place::Memory(disk.clone())),
    };
    let home = place.home();
    let paths = home.paths();
    let at = |error| start_error(&paths.directory, error);
    let free_space = FreeSpace::new(settings.data.clone(), settings.disk_reserve_bytes).map_err(at)?;
    let stored = member_file::read(&*home);
    let member_file = Arc::new(MemberFile::new(home.clone(), &stored));
    let Opened { engine, identity, scan, snapshots, repair } =
        open_contents(settings, &place, stored, &member_file, progress)?;
    if let Some(mut lock) = lock.as_deref().filter(|_| repair.is_none()) {
        // `earlier_version` reads this. On a full disk, the next start tries again.
        let _ = writeln!(lock, env!("CARGO_PKG_VERSION"));
    }
    let covered = snapshots.current().and_then(|(meta, _)| meta.last_log_id).map_or(0, |last| last.index);
    let stall = Arc::new(Stall::default());
    let growth = Growth::new(settings.snapshot_entries, settings.snapshot_bytes, settings.snapshot_scaling);
    growth.scale(snapshots.plain_bytes(), free_space.spare_bytes());
    growth.start(settings.id, scan.after(covered));
    snapshots.replace_through(growth.clone());
    let log = LogStore::open(settings.id, engine, scan, failure, growth.clone(), free_space.clone(), stall.clone())
        .map_err(at)?;
    let identity = StoredIdentity::new(identity, log.clone(), member_file);
    Ok(Disk { identity, log, snapshots, free_space, stall, growth, lock, home, held: place.held().cloned(), repair })
}

/// Creates and locks the directory, and refuses one that nobody should read yet.
fn enter(paths: &Paths) -> Result<File, StartError> {
    let at = |error| start_error(&paths.directory, error);
    volumes::expect_mounted(paths, &[])?;
    directory::make(&paths.directory).map_err(at)?;
    let lock = lock(&paths.directory)?;
    directory::give_to_owner(&paths.lock()).map_err(at)?;
    if paths.restoring().try_exists().map_err(at)? {
        return Err(StartError::HalfRestored { path: paths.directory.clone() });
    }
    expect_link_targets(paths).map(|()| lock)
}

/// Accepts a directory that is whole or empty, and begins the repair of a damaged one. `stored` is
/// the member file's content.
fn open_contents(
    settings: &NodeSettings,
    place: &Place,
    stored: io::Result<Option<pb::MemberFile>>,
    member_file: &MemberFile,
    progress: &Progress,
) -> Result<Opened, StartError> {
    let home = &place.home();
    let paths = home.paths();
    let at = |error| start_error(&paths.directory, error);
    let is_own = |file: &&pb::MemberFile| expect_own(&named_by(file), settings, &paths.directory).is_ok();
    let returning = match stored.as_ref().ok().and_then(Option::as_ref).filter(is_own) {
        Some(file) if waiting::resume(&**home, member_file, file).map_err(at)? => Some(named_by(file)),
        _ => None,
    };
    let founds = !settings.joins && returning.is_none();
    let Examined { log, identity, scan, snapshots } = match examine(settings, place, founds, progress) {
        Ok(examined) => examined,
        Err(error) => return begin_repair(settings, place, stored, error.flaw().ok_or(error)?),
    };
    // Without the member file, an interrupted repair looks like an empty disk.
    if let Err(error) = stored
        && identity.is_none()
        && home.evidence().map_err(at)?.is_some()
    {
        return Err(start_error(&paths.member(), error));
    }
    let engine = log.accept()?;
    let new =
        pb::Identity { format: file_format(0), cluster: settings.cluster, node: settings.id, ..Default::default() };
    #[cfg(madsim)]
    ringfence_probes::plant!(RepairedFounderFounds => let returning = None);
    let identity = identity.map_or_else(|| write_identity(&*engine, returning.unwrap_or(new)), Ok).map_err(at)?;
    snapshots.remove_unfinished().map_err(at)?;
    member_file.accept(&identity);
    Ok(Opened { engine, identity, scan, snapshots, repair: None })
}

/// Returns an empty disk in memory, on which the member waits for its readmission.
fn begin_repair(
    settings: &NodeSettings,
    place: &Place,
    stored: io::Result<Option<pb::MemberFile>>,
    flaw: Flaw,
) -> Result<Opened, StartError> {
    let home = place.home();
    let paths = home.paths();
    let at = |error| start_error(&paths.directory, error);
    let refused = |refusal| waiting::refused(&flaw, &refusal);
    let file = match stored {
        Err(error) if Flaw::of(&error, &paths.member()).is_none() => return Err(start_error(&paths.member(), error)),
        stored => stored.ok().flatten(),
    };
    file.as_ref().map_or(Ok(()), |file| expect_own(&named_by(file), settings, &paths.directory))?;
    if !settings.self_repair {
        return Err(refused(Refusal::Off));
    }
    let file = file.ok_or_else(|| refused(Refusal::NoMemberFile))?;
    let identity = named_by(&file);
    // A sound log of another member doesn't fit the marker, and so looks like damage.
    for (mark, value) in home.remains(&[Mark::Identity]).map_err(at)?.1 {
        if let Ok(found) = record::open_mark::<pb::Identity>(mark, &value) {
            expect_own(&found, settings, &paths.log().folder)?;
            expect_one_instance(found.instance, identity.instance, paths.log().folder)?;
        }
    }
    #[cfg(madsim)]
    ringfence_probes::plant!(AnyInstanceRepairs => let identity = pb::Identity { instance: 0, ..identity });
    let repair = Repair::begin(home, file, flaw.clone(), place.cause_of(&flaw)).map_err(at)?.map_err(refused)?;
    let identity = write_identity(&*repair.standby, identity).map_err(at)?;
    let (snapshots, _) = Snapshots::open(repair.standby.clone(), settings.cluster, &Progress::default()).map_err(at)?;
    let engine = repair.standby.clone();
    Ok(Opened { engine, identity, scan: Scan::default(), snapshots, repair: Some(Arc::new(repair)) })
}

/// The identity of a member that has only this file left. It knows the cluster's instance, so it
/// founds no cluster and enters no other.
fn named_by(file: &pb::MemberFile) -> pb::Identity {
    let pb::MemberFile { format, cluster, node, instance, .. } = *file;
    pb::Identity { format, cluster, node, instance, ..pb::Identity::default() }
}

/// Gives an empty log this identity, with a new disk id.
fn write_identity(engine: &dyn LogEngine, identity: pb::Identity) -> io::Result<pb::Identity> {
    let identity = pb::Identity { disk: random_id(), ..identity };
    engine.write(&[record::mark(Mark::Identity, &identity)])?;
    engine.sync()?;
    Ok(identity)
}

/// Locks the directory for this process. The lock is held until the returned file is closed.
pub fn lock(directory: &Path) -> Result<File, StartError> {
    let path = Paths::new(directory).lock();
    let file = File::options().create(true).write(true).truncate(false).open(&path);
    let file = file.map_err(|error| start_error(&path, error))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(StartError::InUse { path: directory.to_owned() }),
        Err(TryLockError::Error(error)) => Err(start_error(&path, error)),
    }
}

/// Refuses a link to a volume that isn't mounted, whose files would otherwise count as lost.
pub(crate) fn expect_link_targets(paths: &Paths) -> Result<(), StartError> {
    for link in paths.linkable() {
        let Ok(target) = fs::read_link(&link) else { continue };
        if !layout::exists(&link).map_err(|error| start_error(&link, error))? {
            return Err(StartError::DanglingLink { link, target });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
