//! Workers that bring about rare, short-lived situations, called "moments". Most of these workers
//! emit an event when their moment occurs, and the event can trigger a fault from
//! `schedule/moments.rs`. These workers exist only in the simulated world.

mod brief_locks;
mod bursts;
mod last_renewals;
mod numbered_writes;
mod oldest_revision;
pub(super) mod slow_watches;
mod wide_revisions;

use std::time::Duration;

use ringfence_client::{Session, SessionOptions};

use super::{kind::Kind, plain, worker::Worker};
use crate::techniques::Technique;

/// The TTL of sessions that must outlive the faults.
const LONG_TTL: Duration = Duration::from_secs(20);

/// The workers of a world with rare moments: their kind, their number, and the technique that they
/// belong to. Three of them contend for one lock.
pub(super) fn workers() -> [(Kind, u64, Technique); 9] {
    [
        (Kind::new(brief_locks::run), 1, Technique::LateRequests),
        (Kind::new(bursts::run), 2, Technique::FullState),
        (Kind::new(last_renewals::run), 1, Technique::LastRenewals),
        (Kind::new(numbered_writes::run), 1, Technique::NoLeader),
        (Kind::new(oldest_revision::run), 1, Technique::OldestRevision),
        (Kind::new(slow_watches::run), 4, Technique::FallingBehind),
        (Kind::new(wide_revisions::write), 1, Technique::SmallParts),
        (Kind::new(wide_revisions::watch), 2, Technique::SmallParts),
        (Kind::new(plain::patient_contender), 3, Technique::FallingBehind),
    ]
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
    pub(super) fn any_follower(&mut self) -> Option<u64> {
        let (mut servers, leader) = (self.common.testbed.servers(), self.common.testbed.leader());
        servers.retain(|server| Some(*server) != leader);
        servers.get(self.below(servers.len())).copied()
    }
}
