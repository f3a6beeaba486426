//! Collects the losses and outcomes of applied entries, until a background task or a search takes
//! them.

use std::collections::BTreeSet;

use ringfence_core::{Revision, SessionId};
use ringfence_metrics::{LOCKS_LOST, LOSS_CAUSES, ZOOKEEPER_SESSIONS_LOST};
use ringfence_proto::{
    peer::{LockRecords, Stretch},
    v1::{Period, RecordedHold},
};

use super::{
    outcomes::{Job, job_of},
    record,
};
use crate::{
    ended::{Ending, Hold},
    telemetry::monitors::{Loss, Monitors},
};

/// Maximum losses of one cause that are kept from one minute, so that a single dead client can't
/// push out all earlier ones. The rest of that minute's become an overflow.
pub const KEPT_PER_MINUTE: usize = 5000;
/// Maximum losses of one cause that are logged in one minute. The log counts the rest.
pub const LOGGED_PER_MINUTE: usize = 30;
/// Maximum nodes of one ZooKeeper session that are kept, so that it hides no other session.
pub const NODES_KEPT: usize = 1000;
/// Maximum nodes of one session that its line in the log names.
const NODES_LOGGED: usize = 5;

#[derive(Default)]
pub struct Intake {
    /// This member's node id.
    pub member: u64,
    /// Earlier entries are replayed: a former process has logged and counted their losses.
    pub started_wall_ms: u64,
    pub jobs: Monitors,
    records: LockRecords,
    /// The entries since the last snapshot that was installed.
    seen: Option<Stretch>,
    minute: Minute,
    /// The session of the last lost node, and how many nodes it has lost.
    session: Option<(SessionId, usize)>,
    pub to_log: Vec<RecordedHold>,
    pub not_logged: u64,
}

/// Minutes go by the entries' times, so that all members keep the same losses.
#[derive(Default)]
struct Minute {
    number: u64,
    losses: [usize; LOSS_CAUSES.len()],
    overflow: Option<Period>,
    sessions: [usize; LOSS_CAUSES.len()],
    /// The numbers of failures and of successes.
    outcomes: [usize; 2],
    /// The jobs that had an outcome of this kind after the minute was full.
    late_jobs: BTreeSet<(Job, bool)>,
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

    /// Notes that outcomes from before this time are missing.
    pub fn outcomes_begin(&mut self, wall_ms: u64) {
        self.records.outcomes_since_wall_ms = self.records.outcomes_since_wall_ms.max(wall_ms);
    }

    /// Keeps the hold if it is lost or has an outcome, and a waiter if it was removed by force.
    pub fn ended(&mut self, hold: &Hold<&[u8]>, leader: u64) {
        if let Some(is_success) = hold.is_success() {
            return self.keep_outcome(hold, is_success);
        }
        if !hold.is_lost() && hold.ending != Ending::Forced {
            return;
        }
        let number = self.keep(hold);
        if !hold.is_lost() || hold.ended_wall_ms < self.started_wall_ms {
            return;
        }
        if leader == self.member {
            LOCKS_LOST[cause(hold)].add_one();
            let user = String::from_utf8_lossy(hold.user).into_owned();
            self.jobs.note_loss(Loss { lock: hold.name.into(), user, cause: cause(hold), wall_ms: hold.ended_wall_ms });
        }
        if number <= LOGGED_PER_MINUTE {
            self.to_log.push(record::of(hold));
        } else {
            self.not_logged += 1;
        }
    }

    /// Keeps a node that was lost with its session. The log and the metric count sessions.
    pub fn node_ended(&mut self, node: &Hold<&[u8]>, leader: u64) {
        if !node.is_lost() {
            return;
        }
        let earlier = self.session.filter(|(id, _)| *id == node.session).map_or(0, |(_, nodes)| nodes);
        self.session = Some((node.session, earlier + 1));
        if earlier < NODES_KEPT {
            self.keep(node);
        } else {
            self.overflow(node);
        }
        if node.ended_wall_ms < self.started_wall_ms {
            return;
        }
        let is_first = earlier == 0;
        if is_first && leader == self.member {
            ZOOKEEPER_SESSIONS_LOST.add_one();
        }
        let sessions = &mut self.minute.sessions[cause(node)];
        *sessions += usize::from(is_first);
        if *sessions > LOGGED_PER_MINUTE {
            self.not_logged += u64::from(is_first);
        } else if earlier < NODES_LOGGED {
            self.to_log.push(record::of(node));
        }
    }

    /// Keeps a loss unless its minute is full. Returns its number among those of the same cause.
    fn keep(&mut self, hold: &Hold<&[u8]>) -> usize {
        self.minute.losses[cause(hold)] += 1;
        let number = self.minute.losses[cause(hold)];
        if number <= KEPT_PER_MINUTE {
            self.records.holds.push(record::of(hold));
        } else {
            self.overflow(hold);
        }
        number
    }

    /// A full minute still keeps one outcome of each job, so that a busy job hides no other.
    fn keep_outcome(&mut self, hold: &Hold<&[u8]>, is_success: bool) {
        if is_success {
            self.jobs.note(hold.name, hold.ended_wall_ms);
        }
        let Minute { outcomes, late_jobs, .. } = &mut self.minute;
        let number = &mut outcomes[usize::from(is_success)];
        *number += 1;
        if *number <= KEPT_PER_MINUTE
            || (late_jobs.len() < KEPT_PER_MINUTE && late_jobs.insert((job_of(hold.name), is_success)))
        {
            self.records.holds.push(record::of(hold));
        } else {
            self.outcomes_begin(hold.ended_wall_ms.saturating_add(1));
        }
    }

    fn overflow(&mut self, hold: &Hold<&[u8]>) {
        let first = Period { from_wall_ms: hold.ended_wall_ms, to_wall_ms: 0 };
        self.minute.overflow.get_or_insert(first).to_wall_ms = hold.ended_wall_ms;
    }

    /// Takes the new losses, with the part of the log that they come from.
    pub fn take(&mut self) -> LockRecords {
        let mut records = std::mem::take(&mut self.records);
        records.seen.extend(self.seen);
        records.overflows.extend(self.minute.overflow);
        records
    }
}

/// Returns an index into [`LOSS_CAUSES`].
fn cause(hold: &Hold<&[u8]>) -> usize {
    match hold.ending {
        Ending::Expired => 0,
        Ending::Forced | Ending::Released | Ending::Deleted => 1,
        Ending::Closed | Ending::ClosedByForce => 2,
        Ending::GaveUp => 3,
    }
}
