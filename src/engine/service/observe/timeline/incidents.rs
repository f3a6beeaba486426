//! Fills the archive from its three sources: the stored file, the applied log, and the outages.

use parking_lot::Mutex;
use ringfence_proto::{peer::LockRecords, v1::Period};

use super::holds::Holds;
use crate::{
    ended::Hold,
    observe::losses::{
        archive::Archive,
        file::Stored,
        intake::{Intake, KEPT_PER_MINUTE},
        record::{self, AFTERMATH_MS_MAX, NOTICE_MS, Periods},
    },
};

#[derive(Default)]
pub(super) struct Incidents {
    pub archive: Archive,
    /// ZooKeeper's nodes that were lost with their sessions.
    pub nodes: Archive,
    /// The file's content, until the member knows whether it belongs to this cluster.
    pub stored: Option<Stored>,
    /// The holds that ended before this time have been compared with the outages.
    swept_wall_ms: u64,
    /// The releases that were kept since the last outage.
    kept: usize,
}

impl Incidents {
    pub fn settle(&mut self, instance: u64, holds: &Holds, nodes: &Holds, outages: &Mutex<Periods>) {
        let stored = self.stored.take_if(|_| instance != 0).filter(|stored| stored.instance == instance);
        for mut records in stored.into_iter().flat_map(|stored| stored.records) {
            for outage in records.outages.drain(..) {
                outages.lock().add(outage);
            }
            self.nodes.add(*records.nodes.take().unwrap_or_default());
            self.archive.add(records);
        }
        self.nodes.add(nodes.losses(Intake::take));
        let mut new = holds.losses(Intake::take);
        new.outages = outages.lock().since(0).filter(|outage| !self.archive.outages.has(outage)).collect();
        if let Some(first) = new.outages.first() {
            self.swept_wall_ms = self.swept_wall_ms.min(first.from_wall_ms.saturating_sub(NOTICE_MS));
            self.kept = 0;
        }
        let applied_wall_ms = new.seen.last().map_or(0, |seen| seen.to_wall_ms);
        self.archive.add(new);
        if self.archive.outages.since(self.swept_wall_ms.saturating_sub(AFTERMATH_MS_MAX)).next().is_some() {
            self.sweep(holds);
        }
        self.swept_wall_ms = applied_wall_ms;
    }

    /// Returns the records for a new file.
    pub fn take_all(&mut self) -> LockRecords {
        LockRecords { nodes: Some(Box::new(self.nodes.take_all())), ..self.archive.take_all() }
    }

    /// Returns the records to append to the file, or `None` if it must be written anew.
    pub fn take_unsaved(&mut self) -> Option<LockRecords> {
        Some(LockRecords { nodes: Some(Box::new(self.nodes.take_unsaved()?)), ..self.archive.take_unsaved()? })
    }

    /// Keeps the releases that followed a long outage. A holder whose lease ran out meanwhile
    /// releases as soon as it can, and not every client says that it gave up.
    fn sweep(&mut self, holds: &Holds) {
        let may_be_lost = |hold: &Hold<&[u8]>| {
            let near = |granted| self.archive.outages.outage_near(granted, hold.ended_wall_ms, hold.ttl_ms);
            let outage = hold.granted_wall_ms.and_then(near);
            let is_explained = hold.is_lost() || hold.outcome.is_some();
            !is_explained && outage.is_some_and(|outage| record::outlasts_lease(&outage, hold.ttl_ms))
        };
        let snapshot = holds.snapshot();
        let recent = snapshot.newest_first().take_while(|hold| hold.ended_wall_ms >= self.swept_wall_ms);
        let mut found = recent.filter(may_be_lost).map(|hold| record::of(&hold)).filter(|hold| !self.archive.has(hold));
        let holds: Vec<_> = found.by_ref().take(KEPT_PER_MINUTE - self.kept).collect();
        let overflow = found.next().map(|newest| Period {
            from_wall_ms: found.last().map_or(newest.ended_wall_ms, |oldest| oldest.ended_wall_ms),
            to_wall_ms: newest.ended_wall_ms,
        });
        self.kept += holds.len();
        self.archive.add(LockRecords { holds, overflows: overflow.into_iter().collect(), ..LockRecords::default() });
    }
}
