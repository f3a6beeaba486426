//! Holds all parts of the history, and exchanges reports with other members.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::{
    Arc, Weak,
    atomic::{AtomicBool, AtomicU64, Ordering},
};

use parking_lot::{Mutex, MutexGuard};
use ringfence_metrics::{Counter, ENTRY_COMMIT, Histogram, LOG_SYNC, OUTAGE_MS, OUTAGES};
use ringfence_proto::{
    peer::{HoldSearch, LockRecords, PasswordUses, Report},
    v1::{Period, RecordedHold},
};
use ringfence_replica::Replica;
use tokio::time::Instant;

use super::{
    elections::Elections,
    holds::{Holds, HoldsSnapshot},
    incidents::Incidents,
    load::Samples,
    passwords::LastUses,
    roster::Roster,
    service_times::ServiceTimes,
};
use crate::{
    observe::{
        losses::{
            record::{self, Periods},
            search::Search,
        },
        versions::record::KeyRecord,
    },
    proposer::wall_ms,
};

/// The number of leader changes in a report. Members pass these records to each other, so that the
/// records survive a rolling restart.
const TAKEOVERS_REPORTED: usize = 16;
const OUTAGES_REPORTED: usize = 16;

/// One member's record of the recent past.
#[derive(Default)]
pub struct History {
    pub(crate) started_wall_ms: u64,
    pub(crate) holds: Arc<Holds>,
    pub(super) nodes: Arc<Holds>,
    pub(crate) keys: Arc<KeyRecord>,
    pub(super) replica: Weak<Replica>,
    /// Lock it only on a blocking thread: a search or a save holds it for milliseconds.
    pub(super) incidents: Mutex<Incidents>,
    pub(crate) outages: Mutex<Periods>,
    pub(super) served: Mutex<ServiceTimes>,
    pub(crate) elections: Elections,
    pub(crate) samples: Mutex<Samples>,
    pub(crate) roster: Mutex<Roster>,
    pub(crate) reads: Counter,
    pub(crate) callers: Arc<crate::telemetry::callers::Ledger>,
    pub(crate) passwords: LastUses,
    pub(super) disk_total_bytes: AtomicU64,
    pub(super) stopping: AtomicBool,
    /// The last term in which the leader began a leadership transfer, and the time at which that
    /// transfer began.
    pub(super) handover: Mutex<Option<(u64, Instant)>>,
}

impl History {
    /// Creates a history that observes the replica, which must not have applied anything yet.
    pub fn follow(replica: &Arc<Replica>) -> Arc<Self> {
        let history = Self {
            started_wall_ms: wall_ms(),
            nodes: Arc::new(Holds::of_nodes()),
            keys: Arc::new(KeyRecord::of(Arc::downgrade(replica))),
            replica: Arc::downgrade(replica),
            ..Self::default()
        };
        replica.observe(history.holds.clone());
        replica.observe(history.nodes.clone());
        replica.observe(history.keys.clone());
        Arc::new(history)
    }

    /// Sets the size of the record of keys. Call it before the record's file is opened.
    pub fn limit_keys(&self, bytes_max: u64) {
        self.keys.set_bytes_max(bytes_max as usize);
    }

    /// Brings the incidents up to date with the applied log, and locks them.
    pub(super) fn settled(&self) -> MutexGuard<'_, Incidents> {
        let mut incidents = self.incidents.lock();
        incidents.settle(self.instance(), &self.holds, &self.nodes, &self.outages);
        incidents
    }

    pub(super) fn instance(&self) -> u64 {
        self.replica.upgrade().map_or(0, |replica| replica.instance())
    }

    /// Searches this member's records. Call it on a blocking thread.
    pub(crate) fn find(&self, search: &HoldSearch) -> LockRecords {
        if let Some(search) = &search.keys {
            return LockRecords { keys: Some(self.keys.find(search)), ..LockRecords::default() };
        }
        let Some(search) = Search::of(search) else { return LockRecords::default() };
        let mut found = self.settled().archive.find(&search);
        // Memory also has the losses of an overflow.
        if search.wanted.prefix || (search.wanted.failed && !search.has_names()) {
            let snapshot = self.holds.snapshot();
            found.holds.extend(newest_below(&snapshot, &search));
            found.all_since_wall_ms = snapshot.since_wall_ms;
        } else if search.has_names() {
            let snapshot = self.holds.snapshot();
            let past = snapshot.of(&search.wanted.name);
            found.holds.extend(past.holds.iter().filter(|hold| search.wants_end(hold)).map(record::of));
            found.all_since_wall_ms = past.since_wall_ms;
        }
        search.select(&mut found.holds);
        LockRecords { nodes: Some(Box::new(self.find_nodes(&search))), ..found }
    }

    /// Returns the last hold of up to `limit` wanted locks, newest first. Call it on a blocking
    /// thread.
    pub(crate) fn last_holds(
        &self,
        recent: &HoldsSnapshot,
        is_wanted: &dyn Fn(&[u8]) -> bool,
        limit: usize,
    ) -> Vec<RecordedHold> {
        let in_memory = recent.newest_first().filter(|hold| hold.granted_wall_ms.is_some() && is_wanted(hold.name));
        let mut found =
            first_of_each_lock(in_memory, |hold| hold.name, limit).iter().map(record::of).collect::<Vec<_>>();
        for shelf in self.settled().archive.shelves() {
            let kept = shelf.values().rev().filter(|hold| hold.granted_wall_ms > 0 && is_wanted(&hold.name));
            found.extend(
                first_of_each_lock(kept, |hold| &hold.name[..], limit).into_iter().map(|hold| (**hold).clone()),
            );
        }
        found.sort_by_key(|hold| Reverse(record::key(hold)));
        let mut last: Vec<_> =
            first_of_each_lock(found.iter(), |hold| &hold.name[..], limit).into_iter().cloned().collect();
        let outages = self.outages.lock();
        last.iter_mut().for_each(|hold| record::explain(hold, &outages));
        last
    }

    fn find_nodes(&self, search: &Search<'_>) -> LockRecords {
        let mut found = self.incidents.lock().nodes.find(search);
        if search.node.is_some() {
            let snapshot = self.nodes.snapshot();
            let below = snapshot.newest_first().filter(|node| search.wants_node(node.name, node.is_public_node));
            found.holds.extend(below.filter(|it| search.wants_end(it)).map(|it| record::of(&it)));
            found.all_since_wall_ms = snapshot.since_wall_ms;
        }
        search.select(&mut found.holds);
        found
    }

    /// Records an outage of the cluster, unless it is known.
    pub(super) fn add_outage(&self, outage: Period) {
        if self.outages.lock().add(outage) && outage.to_wall_ms >= self.started_wall_ms {
            let lasted_ms = record::length_ms(&outage);
            tracing::warn!(lasted_ms, "the cluster had an outage, and serves again");
            OUTAGES.add_one();
            OUTAGE_MS.add(lasted_ms);
        }
    }

    /// Merges another member's report, and returns this member's own report.
    pub(crate) fn exchange(&self, from: u64, theirs: &Report) -> Report {
        self.learn(from, theirs);
        let mut own = self.report();
        if own.elections_digest != theirs.elections_digest {
            own.elections = self.elections.confirmed();
        }
        if own.purges_digest != theirs.purges_digest {
            own.purges = self.keys.purges();
        }
        own
    }

    pub(crate) fn handover_began(&self, term: u64) {
        *self.handover.lock() = Some((term, Instant::now()));
    }

    pub(super) fn report(&self) -> Report {
        let buckets = |histogram: &Histogram| histogram.cumulated().map(|(_, count)| count).collect();
        let takeovers = self.roster.lock().takeovers.values().rev().take(TAKEOVERS_REPORTED).copied().collect();
        let outages = self.outages.lock().since(0).rev().take(OUTAGES_REPORTED).collect();
        let served = self.served.lock().report(self.instance());
        Report {
            outages,
            served,
            wall_ms: wall_ms(),
            started_wall_ms: self.started_wall_ms,
            stopping: self.stopping.load(Ordering::Relaxed),
            reads: self.reads.get(),
            commits: buckets(&ENTRY_COMMIT),
            syncs: buckets(&LOG_SYNC),
            disk_total_bytes: self.disk_total_bytes.load(Ordering::Relaxed),
            takeovers,
            purges: Vec::new(),
            purges_digest: self.keys.purges_digest(),
            elections: Vec::new(),
            elections_digest: self.elections.confirmed().iter().fold(0, |digest, hash| digest ^ hash),
        }
    }

    pub(super) fn learn(&self, from: u64, report: &Report) {
        report.outages.iter().for_each(|outage| self.add_outage(*outage));
        self.elections.learn(&report.elections);
        self.keys.learn(&report.purges);
        let mut roster = self.roster.lock();
        report.takeovers.iter().for_each(|takeover| roster.took_over(*takeover));
        if report.stopping {
            roster.stopped(wall_ms(), from, report.started_wall_ms);
        }
    }

    /// Lists this member's last uses of the users' old passwords.
    pub(crate) fn old_password_uses(&self, replica: &Replica) -> PasswordUses {
        PasswordUses { uses: self.passwords.of_old_passwords(replica), since_wall_ms: self.started_wall_ms }
    }
}

/// Returns enough of the newest holds of a search that covers many locks.
fn newest_below(snapshot: &HoldsSnapshot, search: &Search<'_>) -> Vec<RecordedHold> {
    let mut found: Vec<RecordedHold> = Vec::new();
    let below = snapshot.newest_first().filter(|hold| search.wants_lock(hold.name) && search.wants_end(hold));
    for hold in below.filter(|hold| search.wants_text(hold.name, hold.owner, hold.value)) {
        // An answer orders one entry's holds differently, so the search ends between entries.
        if found.len() >= search.enough() && found.last().is_some_and(|last| last.revision > hold.revision) {
            break;
        }
        found.extend(Some(record::of(&hold)).filter(|hold| search.wants(hold)));
    }
    found
}

fn first_of_each_lock<'a, H>(holds: impl Iterator<Item = H>, name: impl Fn(&H) -> &'a [u8], limit: usize) -> Vec<H> {
    let mut seen = BTreeSet::new();
    holds.filter(|hold| seen.insert(name(hold))).take(limit).collect()
}
