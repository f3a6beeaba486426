//! Tracks whether this member *takes part* in Raft, which means that it votes, acknowledges entries
//! and stands for election.
//!
//! A member with an empty disk may have lost its data. It has then forgotten its vote and the
//! entries that it acknowledged, and could help to elect a leader that lacks committed entries. So
//! the member refuses all Raft messages until taking part is known to be safe: either the cluster
//! is new (see [`crate::membership::founding`]), or the leader has readmitted the member (see
//! [`crate::membership::readmission`]). A [restored](crate::membership::restored) member waits
//! likewise.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicI32, AtomicU64, Ordering},
    },
    time::{Duration, SystemTime},
};

use openraft_rt::AsyncRuntime;
use parking_lot::Mutex;
use ringfence_proto::{
    peer as pb,
    storage::{Identity, Origin},
};
use tonic::Status;

use crate::{
    assertions::assert_in_tests,
    runtime::Runtime,
    storage::{
        disk::Disk,
        identity::{StoredIdentity, random_id},
    },
};

/// The polling interval of a caller that waits for the member to take part.
const POLL_EVERY: Duration = Duration::from_millis(10);

/// A member's progress towards taking part in raft.
///
/// A member is quarantined if its state [differs](crate::membership::comparison) from the
/// majority's, or its disk was [replaced](crate::membership::replaced).
pub use ringfence_proto::peer::Stage;

/// Decodes a stage. A newer version's stage counts as [`Stage::Blank`].
pub fn stage_of(number: i32) -> Stage {
    Stage::try_from(number).unwrap_or(Stage::Blank)
}

/// Tracks this member's stage.
pub struct Participation {
    stage: AtomicI32,
    /// Whether this member has decided on its quarantine. A leader hands over before it enters it.
    has_diverged: AtomicBool,
    /// A run id that changes with every restart, and is never 0. It lets the member refuse a
    /// readmission that was meant for an earlier run.
    pub start: u64,
    /// See [`Participation::is_returning`].
    is_returning: bool,
    waits_for: Mutex<Option<String>>,
    /// The id of a caller that belongs to an existing cluster and contacted this member while this
    /// member wasn't taking part yet. 0 if there was no such caller.
    contacted_by: AtomicU64,
    /// The time of the quarantine, in milliseconds since 1970, if the member was quarantined before
    /// this process started. Otherwise 0.
    quarantined_wall_ms: u64,
    /// The reason for the quarantine, unless it is a state that differs.
    quarantine_reason: Mutex<Option<String>>,
    origin: Mutex<Option<Origin>>,
    /// See [`Participation::entering`].
    entering: tokio::sync::Mutex<()>,
    identity: StoredIdentity,
}

impl Participation {
    /// Reads the member's stage from its disk.
    pub async fn open(disk: &Disk) -> io::Result<Arc<Self>> {
        let is_empty = disk.log.end().is_none() && disk.snapshots.current().is_none();
        let mut identity = disk.identity.get().await;
        let stage = match identity {
            Identity { quarantined_wall_ms: 1.., .. } => Stage::Quarantined,
            Identity { takes_part: true, .. } => Stage::TakesPart,
            Identity { restored: true, .. } => Stage::Restored,
            Identity { founding: true, .. } if !is_empty => Stage::Founding,
            Identity { founding: false, .. } if !is_empty => Stage::TakesPart,
            _ => Stage::Blank,
        };
        // An interrupted readmission may have left these behind, and this member may found another
        // cluster now.
        if stage == Stage::Blank && (identity.origin.take().is_some() || !identity.disks.is_empty()) {
            disk.identity.change(|identity| (identity.origin, identity.disks) = (None, Vec::new())).await?;
        }
        let is_returning = stage == Stage::Blank && identity.instance != 0;
        let participation = Self {
            stage: (stage as i32).into(),
            has_diverged: false.into(),
            start: random_id(),
            is_returning,
            waits_for: is_returning.then(|| RETURNING.to_owned()).into(),
            contacted_by: AtomicU64::default(),
            quarantined_wall_ms: identity.quarantined_wall_ms,
            quarantine_reason: Some(identity.quarantine_reason).filter(|reason| !reason.is_empty()).into(),
            origin: identity.origin.into(),
            entering: tokio::sync::Mutex::default(),
            identity: disk.identity.clone(),
        };
        match stage {
            Stage::TakesPart if !identity.takes_part => participation.take_part().await?,
            // Forget any stored vote, because it would keep raft from founding a cluster. This is
            // safe: either the member voted for itself, or the vote is left over from an
            // interrupted readmission.
            Stage::Blank => disk.log.forget_vote(),
            _ => {}
        }
        Ok(Arc::new(participation))
    }

    pub fn stage(&self) -> Stage {
        stage_of(self.stage.load(Ordering::Acquire))
    }

    /// Returns the stage to report to a caller that knows this instance, or 0. A returning member
    /// is no new founder, so it tells a caller without an instance that the cluster exists.
    pub fn stage_for(&self, instance: u64) -> Stage {
        match self.stage() {
            Stage::Blank if self.is_returning && instance == 0 => Stage::Quarantined,
            stage => stage,
        }
    }

    pub fn is_new(&self) -> bool {
        matches!(self.stage(), Stage::Blank | Stage::Founding)
    }

    /// Whether this member has started with an empty disk that knows its cluster's instance, as in
    /// a [repair](crate::storage::repair). Only a readmission by that instance lets it take part.
    pub fn is_returning(&self) -> bool {
        self.is_returning
    }

    /// Whether this member doesn't take part yet.
    fn is_arriving(&self) -> bool {
        matches!(self.stage(), Stage::Blank | Stage::Founding | Stage::Restored)
    }

    /// Returns the backup that this member or its cluster comes from.
    pub fn origin(&self) -> Option<Origin> {
        self.origin.lock().clone()
    }

    /// Returns the digest of that backup; 0 if there is none.
    pub fn backup(&self) -> u64 {
        self.origin.lock().as_ref().map_or(0, |origin| origin.backup)
    }

    /// Changes the origin. The change is durable when this returns.
    pub async fn set_origin(&self, origin: Option<Origin>) -> io::Result<()> {
        if self.origin() != origin {
            self.identity.change(|identity| identity.origin.clone_from(&origin)).await?;
            *self.origin.lock() = origin;
        }
        Ok(())
    }

    /// Returns the lock that a readmission, a restored founding and a change of the pledge hold, so
    /// that this member never enters two clusters at once.
    pub async fn entering(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.entering.lock().await
    }

    /// Returns the id of a caller from an existing cluster that contacted this member while this
    /// member wasn't taking part yet.
    pub fn contacted_by(&self) -> Option<u64> {
        Some(self.contacted_by.load(Ordering::Acquire)).filter(|member| *member != 0)
    }

    /// Records a call from a member of an existing cluster.
    pub fn note_contact(&self, member: u64) {
        self.contacted_by.store(member, Ordering::Release);
    }

    /// When this member was quarantined, if that happened in an earlier run.
    pub fn quarantined_since(&self) -> Option<SystemTime> {
        let wall_ms = self.quarantined_wall_ms;
        (wall_ms != 0).then(|| SystemTime::UNIX_EPOCH + Duration::from_millis(wall_ms))
    }

    /// Returns the reason for the quarantine, unless it is a state that differs.
    pub fn quarantine_reason(&self) -> Option<String> {
        self.quarantine_reason.lock().clone()
    }

    /// Records that this member's state differs from the majority's.
    pub fn note_divergence(&self) {
        self.has_diverged.store(true, Ordering::Release);
    }

    /// Whether other members may copy this member's state, and judge their own by it.
    pub fn shares_state(&self) -> bool {
        !self.has_diverged.load(Ordering::Acquire) && self.stage() != Stage::Quarantined
    }

    /// Quarantines the member at once for this reason, but only until it restarts.
    pub fn withdraw(&self, reason: &str) {
        if self.stage() != Stage::Quarantined {
            *self.quarantine_reason.lock() = Some(reason.to_owned());
            self.set(Stage::Quarantined);
        }
    }

    /// Makes the member stop taking part, now and after every restart. The change is durable when
    /// this returns.
    pub async fn quarantine(&self, since: SystemTime) -> io::Result<()> {
        self.set(Stage::Quarantined);
        let wall_ms = since.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_millis();
        let wall_ms = u64::try_from(wall_ms).unwrap_or(u64::MAX).max(1);
        self.identity.change(|identity| identity.quarantined_wall_ms = wall_ms).await
    }

    /// Returns a sentence that says what the member waits for; `None` if it takes part.
    pub fn waits_for(&self) -> Option<String> {
        match self.stage() {
            Stage::TakesPart => None,
            Stage::Quarantined => Some(self.quarantine_reason().unwrap_or_else(|| QUARANTINED.to_owned())),
            Stage::Restored => Some(self.waits_for.lock().as_deref().unwrap_or(RESTORED).to_owned()),
            Stage::Blank | Stage::Founding => Some(self.waits_for.lock().as_deref().unwrap_or(EMPTY_DISK).to_owned()),
        }
    }

    /// Waits up to `patience` for the member to take part. Returns early once there is a known
    /// reason why that will take longer than a normal start. Cancel safe.
    ///
    /// # Errors
    /// The sentence from [`Self::waits_for`].
    pub async fn taking_part(&self, patience: Duration) -> Result<(), String> {
        let known = async {
            while self.is_arriving() && self.waits_for.lock().is_none() {
                Runtime::sleep(POLL_EVERY).await;
            }
        };
        let _ = Runtime::timeout(patience, known).await;
        self.waits_for().map_or(Ok(()), Err)
    }

    /// Sets the sentence for [`Self::waits_for`], and logs it if it changed.
    pub fn set_waits_for(&self, sentence: String) {
        let mut known = self.waits_for.lock();
        if known.as_ref() != Some(&sentence) {
            tracing::warn!("{sentence}");
            *known = Some(sentence);
        }
    }

    /// Refuses a Raft message unless this member takes part.
    ///
    /// # Errors
    /// Says why the member doesn't take part. The status code isn't one that a broken connection
    /// causes, so the caller doesn't take this member for disconnected.
    pub fn expect_takes_part(&self, sender: Option<&pb::Sender>) -> Result<(), Status> {
        #[cfg(madsim)]
        ringfence_probes::plant!(BlankVotes => return Ok(()));
        if self.stage() == Stage::TakesPart {
            return Ok(());
        }
        sender.inspect(|sender| self.note_contact(sender.node));
        Err(Status::resource_exhausted(self.waits_for().unwrap_or_default()))
    }

    /// Like [`Self::expect_takes_part`], but for a message that only a leader sends. A leader can
    /// exist only after all founders have written the first entry. So if this member is still
    /// founding, such a message also makes it take part.
    ///
    /// # Errors
    /// As for [`Self::expect_takes_part`]. A founder refuses messages until its new stage is
    /// durable.
    pub fn expect_follows(self: &Arc<Self>, sender: Option<&pb::Sender>) -> Result<(), Status> {
        if self.stage() == Stage::Founding {
            let participation = self.clone();
            Runtime::spawn(async move { drop(participation.take_part().await) });
        }
        self.expect_takes_part(sender)
    }

    /// Whether a snapshot from a leader readmits this member.
    ///
    /// # Errors
    /// If the member needs to be readmitted, but the snapshot is an ordinary one, or was meant for
    /// an earlier run of the member.
    pub fn expect_readmission(&self, sent: &pb::SnapshotStart) -> Result<bool, Status> {
        let is_own_instance = sent.sender.is_some_and(|sender| sender.instance == self.identity.instance.get());
        if self.is_arriving() && sent.readmits == self.start && (is_own_instance || !self.is_returning) {
            sent.sender.inspect(|sender| self.note_contact(sender.node));
            return Ok(true);
        }
        self.expect_takes_part(sent.sender.as_ref()).map(|()| false)
    }

    /// Makes the member take part. The change is durable when this returns.
    pub async fn take_part(&self) -> io::Result<()> {
        self.save(false, true).await?;
        self.set(Stage::TakesPart);
        Ok(())
    }

    /// Makes a restored member take part as its cluster's founder, in one durable write.
    pub async fn found_restored(&self, origin: Origin) -> io::Result<()> {
        let origin = Some(origin);
        self.identity.change(|identity| (identity.origin, identity.takes_part) = (origin.clone(), true)).await?;
        *self.origin.lock() = origin;
        self.set(Stage::TakesPart);
        Ok(())
    }

    /// Marks the member as founding. Call this before writing a new cluster's first entry.
    /// Otherwise a member that restarts with the entry but without the flag would take part at
    /// once. The flag is durable when this returns.
    pub async fn begin_founding(&self) -> io::Result<()> {
        assert_in_tests!(!self.is_returning, "a repaired member founds a cluster");
        self.save(true, false).await
    }

    /// Enters the founding stage, once the first entry is on disk.
    pub fn founds(&self) {
        self.set(Stage::Founding);
    }

    async fn save(&self, founding: bool, takes_part: bool) -> io::Result<()> {
        self.identity.change(|identity| (identity.founding, identity.takes_part) = (founding, takes_part)).await
    }

    fn set(&self, stage: Stage) {
        let unless_quarantined = |before| (before != Stage::Quarantined as i32).then_some(stage as i32);
        let _ = self.stage.fetch_update(Ordering::AcqRel, Ordering::Acquire, unless_quarantined);
    }
}

/// The default reason for not taking part, used until a more specific one is known.
const EMPTY_DISK: &str = "this member's disk is empty: it takes part once the leader has sent it everything";
/// The same for a member that repairs itself.
const RETURNING: &str = "this member's files were damaged, missing, or those of a disk that was replaced: it takes part \
    once the leader has sent it everything, for which a majority without this member must run";
/// The same for a restored member.
const RESTORED: &str = "this member was restored: it first agrees with the other members on one cluster";
/// The reason why a quarantined member refuses calls.
const QUARANTINED: &str = "this member is quarantined, because its state differs from the majority's: stop it, move its data \
    directory away, and start it again";
