//! Workers that bring about rare, short-lived situations, called "moments". Most of these workers
//! emit an event when their moment occurs, and the event can trigger a fault from
//! `schedule/moments.rs`. These workers exist only in the simulated world.

mod brief_locks;
mod bursts;
mod last_renewals;
mod numbered_writes;
mod oldest_revision;
mod read_after_write;
mod slow_watches;
mod wide_revisions;

use std::time::Duration;

use futures::{FutureExt as _, future::BoxFuture};
use ringfence_client::{Session, SessionOptions};

use super::{plain, worker::Worker};
use crate::techniques::Technique;

/// The TTL of sessions that must outlive the faults.
const LONG_TTL: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Kind {
    BriefLocks,
    Bursts,
    LastRenewals,
    NumberedWrites,
    OldestRevision,
    ReadAfterWrite,
    SlowWatches,
    LongWaits,
    WideWrites,
    WideWatches,
}

impl Kind {
    pub(super) fn technique(self) -> Technique {
        match self {
            Self::BriefLocks => Technique::LateRequests,
            Self::Bursts => Technique::FullState,
            Self::LastRenewals => Technique::LastRenewals,
            Self::NumberedWrites => Technique::NoLeader,
            Self::OldestRevision => Technique::OldestRevision,
            Self::ReadAfterWrite => Technique::SlowConfirmations,
            Self::SlowWatches | Self::LongWaits => Technique::FallingBehind,
            Self::WideWrites | Self::WideWatches => Technique::SmallParts,
        }
    }
}

/// The workers of a world with rare moments. Three of them contend for one lock.
pub(super) const WORKERS: [Kind; 13] = [
    Kind::BriefLocks,
    Kind::Bursts,
    Kind::LastRenewals,
    Kind::NumberedWrites,
    Kind::OldestRevision,
    Kind::ReadAfterWrite,
    Kind::SlowWatches,
    Kind::WideWrites,
    Kind::WideWatches,
    Kind::WideWatches,
    Kind::LongWaits,
    Kind::LongWaits,
    Kind::LongWaits,
];

pub(super) fn work(kind: Kind, worker: Worker) -> BoxFuture<'static, ()> {
    match kind {
        Kind::BriefLocks => brief_locks::run(worker).boxed(),
        Kind::Bursts => bursts::run(worker).boxed(),
        Kind::LastRenewals => last_renewals::run(worker).boxed(),
        Kind::NumberedWrites => numbered_writes::run(worker).boxed(),
        Kind::OldestRevision => oldest_revision::run(worker).boxed(),
        Kind::ReadAfterWrite => read_after_write::run(worker).boxed(),
        Kind::SlowWatches => slow_watches::run(worker).boxed(),
        Kind::WideWrites => wide_revisions::write(worker).boxed(),
        Kind::WideWatches => wide_revisions::watch(worker).boxed(),
        Kind::LongWaits => plain::patient_contender(worker).boxed(),
    }
}

impl Worker {
    /// Pauses between two iterations of a worker's loop. Returns false once the worker must stop.
    async fn rests(&mut self, low_ms: f64, high_ms: f64) -> bool {
        self.rest(low_ms, high_ms).await;
        !self.stopped()
    }

    async fn open_long_session(&self) -> Option<Session> {
        self.shared.client.open_session(SessionOptions::new().ttl(LONG_TTL)).await.ok()
    }

    /// Picks a random server other than the leader.
    fn any_follower(&mut self) -> Option<u64> {
        let (mut servers, leader) = (self.common.testbed.servers(), self.common.testbed.leader());
        servers.retain(|server| Some(*server) != leader);
        servers.get(self.below(servers.len())).copied()
    }
}
