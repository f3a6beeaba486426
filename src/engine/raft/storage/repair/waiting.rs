//! A repair that waits for the leader's barrier, and then moves the damaged files.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, SystemTime},
};

use parking_lot::Mutex;
use ringfence_proto::storage::{self as pb, repair::Step};
use ringfence_replica::wall_ms;
use tokio::time::Instant;

use super::{
    home::{Home, folder_name},
    member_file::{self, MemberFile},
    rules::{self, AtStart, Cause, Refusal},
    standby::Standby,
};
use crate::{
    StartError, codec,
    storage::{
        backends::{Flaw, Mark},
        log_store::record,
        snapshots,
    },
    types::{LogId, SnapshotMeta},
};

/// How long a damaged member waits without news of a barrier. The other members may be starting
/// too, as after a power cut.
const BARRIER_TIMEOUT: Duration = Duration::from_secs(20);
/// The room that a new log needs at first.
pub const LOG_BYTES: u64 = 8 << 20;

pub struct Repair {
    pub flaw: Flaw,
    pub standby: Arc<Standby>,
    home: Arc<dyn Home>,
    file: pb::MemberFile,
    /// The last entry that the damaged files show as committed.
    committed: Option<LogId>,
    /// The time that the member file keeps for the last repair of damage; `None` if this is one.
    earlier_wall_ms: Option<u64>,
    is_waiting: AtomicBool,
    /// Held while the files move.
    moving: Mutex<()>,
    /// When the member gives up, and why. The time is unset until the member serves its peers.
    deadline: Mutex<(Option<Instant>, Refusal)>,
}

impl Repair {
    /// Begins the repair of a directory with this member file and this damage. Changes nothing.
    ///
    /// # Errors
    /// The outer error is the disk's.
    pub fn begin(
        home: Arc<dyn Home>,
        file: pb::MemberFile,
        flaw: Flaw,
        cause: Cause,
    ) -> io::Result<Result<Self, Refusal>> {
        let evidence = home.evidence()?.unwrap_or_default();
        let start = AtStart { file: &file, evidence: &evidence, wall_ms: wall_ms(), cause };
        if let Err(refusal) = start.allows_waiting() {
            return Ok(Err(refusal));
        }
        let earlier_wall_ms = (cause == Cause::WrongFolder).then(|| start.damage_wall_ms().unwrap_or(0));
        if !home.is_movable()? {
            return Ok(Err(Refusal::NotMovable));
        }
        let (names, marks) = home.remains(&[Mark::Committed, Mark::Purged])?;
        let marked = marks.iter().filter_map(|(mark, value)| record::open_mark(*mark, value).ok());
        let covered = names.iter().filter_map(|name| snapshots::last_entry(name));
        Ok(Ok(Self {
            flaw,
            standby: Arc::default(),
            home,
            file,
            committed: marked.map(|id| codec::log_id_from(&id)).chain(covered).max(),
            earlier_wall_ms,
            is_waiting: AtomicBool::new(true),
            moving: Mutex::default(),
            deadline: Mutex::new((None, Refusal::NoBarrier)),
        }))
    }

    /// Whether the damaged files are still in their place.
    pub fn is_waiting(&self) -> bool {
        self.is_waiting.load(Ordering::Acquire)
    }

    /// Goes on waiting for a leader's snapshot, which may take long to arrive.
    pub fn heard_of_barrier(&self) {
        self.unless_final(|deadline| *deadline = (Some(Instant::now() + BARRIER_TIMEOUT), Refusal::NoBarrier));
    }

    /// Judges a leader's offer, whose list of members dates from the entry `voters_since`. After a
    /// refusal the member waits out its patience: room may appear, or the true leader may call.
    pub fn consider(&self, voters_since: Option<LogId>, has_room: bool) -> Result<(), Refusal> {
        rules::allows_offer(&self.file, voters_since, has_room).inspect_err(|refusal| self.note(refusal))
    }

    fn note(&self, refusal: &Refusal) {
        self.unless_final(|(_, reason)| reason.clone_from(refusal));
    }

    fn unless_final(&self, change: impl FnOnce(&mut (Option<Instant>, Refusal))) {
        let mut deadline = self.deadline.lock();
        if deadline.1 != Refusal::LeaderLacksCommit {
            change(&mut deadline);
        }
    }

    /// Returns the error with which the member exits, once it has waited in vain.
    pub fn has_failed(&self) -> Option<StartError> {
        let _not_moving = self.moving.try_lock()?;
        let (deadline, refusal) = &mut *self.deadline.lock();
        let is_late = Instant::now() >= *deadline.get_or_insert_with(|| Instant::now() + BARRIER_TIMEOUT);
        (is_late && self.is_waiting()).then(|| refused(&self.flaw, refusal))
    }

    /// Replaces the damaged files with an empty log that has this identity, if the rules allow
    /// that. `sent` describes the snapshot of the leader's readmission. This call blocks.
    ///
    /// # Errors
    /// The outer error is the disk's, and the member must stop. The next start goes on.
    pub fn replace_files(
        &self,
        sent: &SnapshotMeta,
        has_room: bool,
        member_file: &MemberFile,
        identity: &pb::Identity,
    ) -> io::Result<Result<(), Refusal>> {
        let _moving = self.moving.lock();
        if !self.is_waiting() {
            return Ok(Ok(()));
        }
        let earlier = Some(self.deadline.lock().1.clone()).filter(|refusal| *refusal == Refusal::LeaderLacksCommit);
        let allowed = earlier.map_or_else(|| rules::allows_replacing(&self.file, self.committed, sent), Err);
        if let Err(refusal) = allowed.and_then(|()| self.consider(*sent.last_membership.log_id(), has_room)) {
            return self.refuse(&refusal, member_file).map(|()| Err(refusal));
        }
        self.move_files(member_file, identity).map(Ok)
    }

    fn refuse(&self, refusal: &Refusal, member_file: &MemberFile) -> io::Result<()> {
        self.note(refusal);
        // The leader's log grows, and would soon hide the rollback.
        if *refusal == Refusal::LeaderLacksCommit {
            self.deadline.lock().0 = Some(Instant::now());
            member_file.note_repair(pb::Repair { step: Step::Refused.into(), ..pb::Repair::default() })?;
        }
        Ok(())
    }

    pub(crate) fn move_files(&self, member_file: &MemberFile, identity: &pb::Identity) -> io::Result<()> {
        assert!(self.is_waiting(), "the repaired files are moved aside");
        // An operator may have copied other data into the directory while the member waited.
        member_file.expect_own()?;
        let folder = folder_name(SystemTime::now(), &self.home.evidence()?.unwrap_or_default());
        self.home.begin_evidence(&folder, &self.flaw.to_string())?;
        let repair =
            pb::Repair { step: Step::Moving.into(), folder, wall_ms: self.earlier_wall_ms.unwrap_or_else(wall_ms) };
        #[cfg(madsim)]
        ringfence_probes::plant!(FilesMoveBeforeNote => self.home.move_aside(&repair.folder)?);
        member_file.note_repair(repair.clone())?;
        finish_moving(&*self.home, member_file, repair)?;
        let (log, files) = self.home.clone().create()?;
        log.write(&[record::mark(Mark::Identity, identity)])?;
        log.sync()?;
        self.standby.switch_to((log, files));
        self.is_waiting.store(false, Ordering::Release);
        Ok(())
    }
}

/// Goes on with a repair that a crash has interrupted. Returns whether the directory's log belongs
/// to an unfinished repair.
pub fn resume(home: &dyn Home, member_file: &MemberFile, file: &pb::MemberFile) -> io::Result<bool> {
    if let Some(repair) = file.repair.clone().filter(|repair| repair.step() == Step::Moving) {
        finish_moving(home, member_file, repair)?;
    }
    Ok(matches!(member_file::step(file), Step::Moving | Step::Moved))
}

fn finish_moving(home: &dyn Home, member_file: &MemberFile, repair: pb::Repair) -> io::Result<()> {
    assert!(repair.step() == Step::Moving, "files move without a note in the member file");
    home.move_aside(&repair.folder)?;
    let place = home.paths().damaged().join(&repair.folder);
    member_file.note_repair(pb::Repair { step: Step::Moved.into(), ..repair })?;
    tracing::warn!(place = %place.display(), "the other members have everything, so the damaged files have moved aside");
    Ok(())
}

/// Returns the error for damage that the member doesn't repair.
pub fn refused(flaw: &Flaw, refusal: &Refusal) -> StartError {
    let what = format!("{}. This member doesn't repair itself, because {refusal}", flaw.what);
    StartError::Damaged { place: flaw.file.display().to_string(), what }
}

#[cfg(test)]
#[path = "waiting_tests.rs"]
mod tests;
