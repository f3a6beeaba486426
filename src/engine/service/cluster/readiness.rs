//! Tracks whether this member is ready, which means that it can serve writes and linearizable
//! reads.
//!
//! A ready member has a leader, free disk space, and every entry that was committed before the
//! member started. The member asks the leader once for the commit index, since its own disk doesn't
//! say what was committed during its downtime. A rolling restart waits for readiness, so that a
//! majority always has all entries. A member that lags later on stays ready as long as it applies
//! entries: it still accepts writes, and its reads wait until they are fresh enough.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use futures::FutureExt as _;
use ringfence_consensus::{AlarmKind, Leadership, Membership, REMOVED};
use ringfence_replica::{Replica, Stopping};
use tokio::{
    sync::Notify,
    time::{sleep, timeout},
};

use super::levels::{LEVEL_SERVED_MIN, awaits_voters, until_served};
use crate::reader::{ReadError, Reader};

const BACK_OFF: Duration = Duration::from_millis(100);
/// How often a waiter polls readiness. Some changes, such as a full disk, send no notification.
const POLL_EVERY: Duration = Duration::from_millis(250);

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotReady {
    /// The member doesn't take part in the cluster: the cluster isn't founded yet, or the member
    /// has lost its disk or is quarantined.
    #[error("{0}")]
    Waits(String),
    /// The member's state differs from the leader's. The field is the alarm's message.
    #[error("{0}")]
    Differs(String),
    #[error("{REMOVED}")]
    Removed,
    /// The member's disk is full. It accepts no more entries, so it can't answer fresh reads.
    #[error("the disk is full: this member applies no writes until there is room, in bytes and in inodes")]
    DiskFull,
    /// Raft waits for a write that hangs.
    #[error("the disk stalls: this member applies no writes until it answers")]
    DiskStalls,
    /// The member applies none of its leader's entries. The field is the alarm's message.
    #[error("{0}")]
    NothingCommits(String),
    #[error("member {0} runs a version before 0.8: go back, and upgrade all members to 0.8 first")]
    Outdated(u64),
    /// The cluster is new, or its leader is of version 0.8 and waits for a silent member.
    #[error("this member serves from feature level {LEVEL_SERVED_MIN}, and the leader hasn't raised it from {0} yet")]
    Level(u32),
    #[error("the restored cluster serves once most of its members have the data and are voters: start them")]
    AwaitsVoters,
    /// An election is under way, no majority is reachable, or this member hasn't been added yet.
    #[error("no leader is known")]
    NoLeader,
    #[error("catching up: the leader hasn't said yet how much is committed")]
    Asking,
    /// The member hasn't yet applied all entries that were committed before its start.
    #[error("catching up: {applied} of {committed} log entries are applied")]
    CatchingUp { applied: u64, committed: u64 },
}

/// Tracks this member's readiness. Clones share their state.
#[derive(Clone)]
pub struct Readiness {
    node: Arc<dyn Membership>,
    replica: Arc<Replica>,
    /// The leader's commit index when this member started; 0 until the leader has answered.
    committed: Arc<AtomicU64>,
    caught_up: Arc<AtomicBool>,
    caught_up_now: Arc<Notify>,
}

impl Readiness {
    /// Starts tracking a node that has just started, and asks the leader for the commit index
    /// through `reader`.
    pub fn begin(node: Arc<dyn Membership>, replica: Arc<Replica>, reader: Reader, stopping: Stopping) -> Self {
        let (committed, caught_up, caught_up_now) = Default::default();
        let readiness = Self { node, replica, committed, caught_up, caught_up_now };
        let tracked = readiness.clone();
        ringfence_replica::spawn(async move { stopping.run(tracked.catch_up(&reader)).await });
        readiness
    }

    /// Whether the member has applied all entries that were committed before it started. Once true,
    /// the result stays true.
    pub fn is_caught_up(&self) -> bool {
        self.caught_up.load(Ordering::Acquire)
    }

    /// Checks readiness now.
    pub fn check(&self) -> Result<(), NotReady> {
        let status = self.node.status();
        if let Some(why) = status.waits_for {
            return Err(NotReady::Waits(why));
        }
        let is_grave = |kind| matches!(kind, AlarmKind::Quarantined | AlarmKind::Differs);
        if let Some(alarm) = status.alarms.iter().find(|alarm| is_grave(alarm.kind)) {
            return Err(NotReady::Differs(alarm.message.clone()));
        }
        if status.removed {
            return Err(NotReady::Removed);
        }
        if status.disk_full {
            return Err(NotReady::DiskFull);
        }
        if self.node.held_up().now_or_never().is_some() {
            return Err(NotReady::DiskStalls);
        }
        if let Some(old) = status.outdated_member.filter(|old| status.leader.is_none_or(|leader| leader == *old)) {
            return Err(NotReady::Outdated(old));
        }
        if awaits_voters(&*self.node, &self.replica) {
            return Err(NotReady::AwaitsVoters);
        }
        if status.leader.is_none() {
            return Err(NotReady::NoLeader);
        }
        if !self.is_caught_up() {
            let applied = self.replica.applied();
            let level = self.replica.level();
            return Err(match self.committed.load(Ordering::Acquire) {
                0 => NotReady::Asking,
                committed if applied >= committed && level < LEVEL_SERVED_MIN => NotReady::Level(level),
                committed => NotReady::CatchingUp { applied, committed },
            });
        }
        let standstill = status.alarms.into_iter().find(|alarm| alarm.kind == AlarmKind::NothingCommits);
        standstill.map_or(Ok(()), |alarm| Err(NotReady::NothingCommits(alarm.message)))
    }

    /// Waits until the member is ready, and returns who leads at that point. Cancel safe.
    pub async fn ready(&self) -> Leadership {
        self.until(|check| check.is_ok()).await;
        self.node.leadership()
    }

    /// Waits until the result of a check satisfies `wanted`. Cancel safe.
    pub async fn until(&self, wanted: impl Fn(Result<(), NotReady>) -> bool) {
        loop {
            let mut caught_up = std::pin::pin!(self.caught_up_now.notified());
            // Register before checking, so that no notification is missed.
            caught_up.as_mut().enable();
            let seen = self.node.leadership();
            if wanted(self.check()) {
                return;
            }
            let changed = async {
                tokio::select! {
                    biased;
                    () = caught_up => {}
                    _ = self.node.leadership_changed(&seen) => {}
                }
            };
            let _ = timeout(POLL_EVERY, changed).await;
        }
    }

    async fn catch_up(&self, reader: &Reader) {
        let committed = loop {
            match reader.index().await {
                Ok(index) => break index,
                Err(ReadError::Stopping) => return,
                Err(_) => sleep(BACK_OFF).await,
            }
        };
        self.committed.store(committed, Ordering::Release);
        self.replica.wait_applied(committed).await;
        until_served(&*self.node, &self.replica).await;
        self.caught_up.store(true, Ordering::Release);
        self.caught_up_now.notify_waiters();
        tracing::info!(committed, "caught up with what was committed before the start");
    }
}
