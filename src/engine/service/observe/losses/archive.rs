//! Keeps the lost holds, the outcomes and the outages in bounded memory, and tracks what the file
//! lacks.

use std::collections::BTreeMap;

use ringfence_proto::{
    peer::{LockRecords, Stretch},
    v1::RecordedHold,
};

use super::{
    coverage::Coverage,
    outcomes::Outcomes,
    record::{self, Key, Periods, weight},
    search::Search,
};

/// Maximum memory of the expired and given-up holds, and again of the other lost ones, the failures
/// and the successes: 12 000 to 20 000 holds each. Beyond it, the oldest are dropped.
pub const SHELF_BYTES_MAX: usize = 8 << 20;
/// The same for an archive of ZooKeeper's nodes. With more, version 0.5.0 might not read the file.
pub const NODE_SHELF_BYTES_MAX: usize = 3 << 20;
/// If more holds than this wait for a slow disk, the file is written anew instead.
const UNSAVED_MAX: usize = 20_000;

#[derive(Default)]
pub struct Archive {
    /// Expiries are frequent, so they must not push out what people did.
    expired: Shelf,
    others: Shelf,
    failures: Outcomes,
    successes: Outcomes,
    /// Outcomes from before this time may be missing.
    outcomes_since_wall_ms: u64,
    pub outages: Periods,
    overflows: Periods,
    seen: Coverage,
    forgotten: Stretch,
    /// The records that the file lacks; `None` if it must be written anew.
    unsaved: Option<LockRecords>,
}

#[derive(Default)]
struct Shelf {
    holds: BTreeMap<Key, Box<RecordedHold>>,
    bytes: usize,
}

impl Archive {
    pub fn add(&mut self, mut records: LockRecords) {
        self.seen.add(records.seen);
        if let Some(forgotten) = records.forgotten {
            self.forget(forgotten.last_revision, forgotten.to_wall_ms);
        }
        self.forget_outcomes(records.outcomes_since_wall_ms);
        records.holds.retain(|hold| self.add_hold(hold));
        records.outages.retain(|outage| self.outages.add(*outage));
        records.overflows.retain(|overflow| self.overflows.add(*overflow));
        self.unsaved.take_if(|unsaved| unsaved.holds.len() > UNSAVED_MAX);
        if let Some(unsaved) = &mut self.unsaved {
            unsaved.holds.extend(records.holds);
            unsaved.outages.extend(records.outages);
            unsaved.overflows.extend(records.overflows);
        }
    }

    pub fn has(&self, hold: &RecordedHold) -> bool {
        [&self.expired, &self.others].iter().any(|shelf| shelf.holds.contains_key(&record::key(hold)))
    }

    /// Returns whether the hold is new.
    fn add_hold(&mut self, hold: &RecordedHold) -> bool {
        if let Some(is_success) = hold.is_success() {
            let outcomes = if is_success { &mut self.successes } else { &mut self.failures };
            let is_new = outcomes.add(hold);
            if let Some(dropped_wall_ms) = outcomes.trim(SHELF_BYTES_MAX) {
                self.forget_outcomes(dropped_wall_ms.saturating_add(1));
            }
            return is_new;
        }
        let is_frequent = matches!(hold.ended.as_str(), "expired" | record::GAVE_UP);
        let bytes_max = if record::is_node(hold) { NODE_SHELF_BYTES_MAX } else { SHELF_BYTES_MAX };
        let shelf = if is_frequent { &mut self.expired } else { &mut self.others };
        shelf.bytes += weight(hold);
        if let Some(known) = shelf.holds.insert(record::key(hold), Box::new(hold.clone())) {
            shelf.bytes -= weight(&known);
            return false;
        }
        let mut dropped = None;
        while shelf.bytes > bytes_max
            && let Some((_, oldest)) = shelf.holds.pop_first()
        {
            shelf.bytes = shelf.bytes.saturating_sub(weight(&oldest));
            dropped = Some(oldest);
        }
        if let Some(dropped) = dropped {
            self.forget(dropped.revision, dropped.ended_wall_ms.saturating_add(1));
        }
        true
    }

    fn forget(&mut self, revision: u64, wall_ms: u64) {
        self.forgotten.last_revision = self.forgotten.last_revision.max(revision);
        self.forgotten.to_wall_ms = self.forgotten.to_wall_ms.max(wall_ms);
    }

    fn forget_outcomes(&mut self, wall_ms: u64) {
        self.outcomes_since_wall_ms = self.outcomes_since_wall_ms.max(wall_ms);
    }

    /// Returns the lost holds' two shelves, and then those of the outcomes.
    pub fn shelves(&self) -> [&BTreeMap<Key, Box<RecordedHold>>; 4] {
        [&self.expired.holds, &self.others.holds, &self.failures.holds, &self.successes.holds]
    }

    /// Visits all holds, in no order.
    fn holds(&self) -> impl Iterator<Item = &RecordedHold> {
        self.shelves().into_iter().flat_map(BTreeMap::values).map(Box::as_ref)
    }

    /// Returns the newest holds that a search wants, and all that an answer says beside them.
    pub fn find(&self, search: &Search<'_>) -> LockRecords {
        let mut holds = Vec::new();
        for shelf in self.shelves() {
            let newest_first = shelf.values().rev().map(Box::as_ref);
            holds.extend(newest_first.filter(|hold| search.wants(hold)).take(search.enough()).cloned());
        }
        self.with(holds)
    }

    /// Returns the records for a new file.
    pub fn take_all(&mut self) -> LockRecords {
        self.unsaved = Some(LockRecords::default());
        self.with(self.holds().cloned().collect())
    }

    /// Returns the records to append to the file, or `None` if it must be written anew.
    pub fn take_unsaved(&mut self) -> Option<LockRecords> {
        let unsaved = std::mem::take(self.unsaved.as_mut()?);
        let seen = self.seen.after(&self.forgotten);
        Some(LockRecords { seen, outcomes_since_wall_ms: self.outcomes_since_wall_ms, ..unsaved })
    }

    fn with(&self, holds: Vec<RecordedHold>) -> LockRecords {
        LockRecords {
            holds,
            outages: self.outages.since(0).collect(),
            overflows: self.overflows.since(0).collect(),
            seen: self.seen.after(&self.forgotten),
            forgotten: Some(self.forgotten),
            outcomes_since_wall_ms: self.outcomes_since_wall_ms,
            ..LockRecords::default()
        }
    }
}
