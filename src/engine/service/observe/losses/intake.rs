//! Collects the losses of applied entries, until a background task or a search takes them.

use ringfence_core::Revision;
use ringfence_metrics::{LOCKS_LOST, LOSS_CAUSES};
use ringfence_proto::{
    peer::{LockRecords, Stretch},
    v1::{Period, RecordedHold},
};

use super::record;
use crate::ended::{Ending, Hold};

/// Maximum losses of one cause that are kept from one minute, so that a single dead client can't
/// push out all earlier ones. The rest of that minute's become an overflow.
pub const KEPT_PER_MINUTE: usize = 5000;
/// Maximum losses of one cause that are logged in one minute. The log counts the rest.
pub const LOGGED_PER_MINUTE: usize = 30;

#[derive(Default)]
pub struct Intake {
    /// This member's node id.
    pub member: u64,
    /// Earlier entries are replayed: a former process has logged and counted their losses.
    pub started_wall_ms: u64,
    records: LockRecords,
    /// The entries since the last snapshot that was installed.
    seen: Option<Stretch>,
    minute: Minute,
    pub to_log: Vec<RecordedHold>,
    pub not_logged: u64,
}

/// Minutes go by the entries' times, so that all members keep the same losses.
#[derive(Default)]
struct Minute {
    number: u64,
    losses: [usize; LOSS_CAUSES.len()],
    overflow: Option<Period>,
}

impl Intake {
    /// Notes an applied entry. Call it before [`Intake::ended`].
    pub fn applied(&mut self, wall_ms: u64, revision: Revision) {
        let seen = self.seen.get_or_insert(Stretch { from_wall_ms: wall_ms, ..Stretch::default() });
        seen.from_wall_ms = seen.from_wall_ms.min(wall_ms);
        seen.to_wall_ms = wall_ms;
        seen.last_revision = revision;
        let number = wall_ms / 60_000;
        if number != self.minute.number {
            self.records.overflows.extend(self.minute.overflow);
            self.minute = Minute { number, ..Minute::default() };
        }
    }

    /// Notes that a snapshot has replaced the entries up to this revision.
    pub fn skipped_to(&mut self, wall_ms: u64, revision: Revision) {
        let next = Stretch { after_revision: revision, last_revision: revision, from_wall_ms: wall_ms, to_wall_ms: 0 };
        self.records.seen.extend(self.seen.replace(next));
    }

    /// Keeps the hold if it is lost, and a waiter if it was removed by force.
    pub fn ended(&mut self, hold: &Hold<&[u8]>, leader: u64) {
        if !hold.is_lost() && hold.ending != Ending::Forced {
            return;
        }
        let cause = match hold.ending {
            Ending::Expired => 0,
            Ending::Forced | Ending::Released | Ending::Deleted => 1,
            Ending::Closed => 2,
        };
        self.minute.losses[cause] += 1;
        let number = self.minute.losses[cause];
        if number <= KEPT_PER_MINUTE {
            self.records.holds.push(record::of(hold));
        } else {
            let first = Period { from_wall_ms: hold.ended_wall_ms, to_wall_ms: 0 };
            self.minute.overflow.get_or_insert(first).to_wall_ms = hold.ended_wall_ms;
        }
        if !hold.is_lost() || hold.ended_wall_ms < self.started_wall_ms {
            return;
        }
        if leader == self.member {
            LOCKS_LOST[cause].add_one();
        }
        if number <= LOGGED_PER_MINUTE {
            self.to_log.push(record::of(hold));
        } else {
            self.not_logged += 1;
        }
    }

    /// Takes the new losses, with the part of the log that they come from.
    pub fn take(&mut self) -> LockRecords {
        let mut records = std::mem::take(&mut self.records);
        records.seen.extend(self.seen);
        records.overflows.extend(self.minute.overflow);
        records
    }
}
