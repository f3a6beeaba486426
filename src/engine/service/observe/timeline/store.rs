//! Holds all parts of the history, and exchanges reports with other members.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU64, Ordering},
};

use parking_lot::Mutex;
use ringfence_metrics::{Counter, ENTRY_COMMIT, Histogram, LOG_SYNC};
use ringfence_proto::peer::Report;
use ringfence_replica::Replica;
use tokio::time::Instant;

use super::{elections::Elections, holds::Holds, load::Samples, roster::Roster};
use crate::proposer::wall_ms;

/// The number of leader changes in a report. Members pass these records to each other, so that the
/// records survive a rolling restart.
const TAKEOVERS_REPORTED: usize = 16;

/// One member's record of the recent past.
#[derive(Default)]
pub struct History {
    pub(crate) started_wall_ms: u64,
    pub(crate) holds: Arc<Holds>,
    pub(crate) elections: Elections,
    pub(crate) samples: Mutex<Samples>,
    pub(crate) roster: Mutex<Roster>,
    pub(crate) reads: Counter,
    pub(super) disk_total_bytes: AtomicU64,
    pub(super) stopping: AtomicBool,
    /// The last term in which the leader began a leadership transfer, and the time at which that
    /// transfer began.
    pub(super) handover: Mutex<Option<(u64, Instant)>>,
}

impl History {
    /// Creates a history that observes the replica, which must not have applied anything yet.
    pub fn follow(replica: &Replica) -> Arc<Self> {
        let history = Self { started_wall_ms: wall_ms(), ..Self::default() };
        replica.observe(history.holds.clone());
        Arc::new(history)
    }

    /// Merges another member's report, and returns this member's own report.
    pub(crate) fn exchange(&self, from: u64, theirs: &Report) -> Report {
        self.learn(from, theirs);
        let mut own = self.report();
        if own.elections_digest != theirs.elections_digest {
            own.elections = self.elections.confirmed();
        }
        own
    }

    pub(crate) fn handover_began(&self, term: u64) {
        *self.handover.lock() = Some((term, Instant::now()));
    }

    pub(super) fn report(&self) -> Report {
        let buckets = |histogram: &Histogram| histogram.cumulated().map(|(_, count)| count).collect();
        let takeovers = self.roster.lock().takeovers.values().rev().take(TAKEOVERS_REPORTED).copied().collect();
        Report {
            started_wall_ms: self.started_wall_ms,
            stopping: self.stopping.load(Ordering::Relaxed),
            reads: self.reads.get(),
            commits: buckets(&ENTRY_COMMIT),
            syncs: buckets(&LOG_SYNC),
            disk_total_bytes: self.disk_total_bytes.load(Ordering::Relaxed),
            takeovers,
            elections: Vec::new(),
            elections_digest: self.elections.confirmed().iter().fold(0, |digest, hash| digest ^ hash),
        }
    }

    pub(super) fn learn(&self, from: u64, report: &Report) {
        self.elections.learn(&report.elections);
        let mut roster = self.roster.lock();
        report.takeovers.iter().for_each(|takeover| roster.took_over(*takeover));
        if report.stopping {
            roster.stopped(wall_ms(), from, report.started_wall_ms);
        }
    }
}
