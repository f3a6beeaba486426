//! Lanes: one for each kind of write, with a queue, a budget and runners of its own, so that a
//! flood of one kind never holds up the others.
//!
//! This is the bulkhead pattern from Nygard's "Release It!". Within a lane each user's writes keep
//! their order, and users take turns. Beyond that there is no order, and none is needed: a client
//! sends a dependent write only after the first is answered.

use parking_lot::Mutex;
use ringfence_core::{Command, Op, Request, Txn};

use super::{group::Size, queue::Queue};

/// Maximum number of a lane's entries in flight.
pub const RUNNERS_MAX: usize = 4;

/// The purpose of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Renewals, attachments and closings of sessions.
    Lease,
    /// Locks and elections: claims, and everything that is done with them. A claim and its release
    /// stay in order.
    Claim,
    /// Key writes, and the opening of sessions, which no client relies on yet.
    Data,
}

impl Kind {
    /// All kinds.
    pub const ALL: [Self; 3] = [Self::Lease, Self::Claim, Self::Data];

    /// The kind of a group: the least urgent kind among its requests.
    pub fn of(requests: &[Request]) -> Self {
        requests.iter().map(|request| Self::of_command(&request.command)).max().unwrap_or(Self::Data)
    }

    fn of_command(command: &Command) -> Self {
        match command {
            Command::RenewSessions { .. } | Command::AttachSession { .. } | Command::CloseSession { .. } => Self::Lease,
            Command::Claim(_)
            | Command::Release { .. }
            | Command::ForceRelease { .. }
            | Command::SetPermits { .. }
            | Command::Proclaim { .. } => Self::Claim,
            // etcd clients take locks with such transactions, and Redis clients renew locks with
            // them.
            Command::Txn(txn) if txn.joins_queue() || only_moves_ends(txn) => Self::Claim,
            Command::Txn(_)
            | Command::Tree(_)
            | Command::ChangeAccess(_)
            | Command::AdvanceRevision { .. }
            | Command::Compact { .. }
            | Command::OpenSession(_)
            | Command::RaiseLevel { .. }
            | Command::SetInstance { .. } => Self::Data,
        }
    }

    /// The size limit of this lane's queue on one member. The request limit allows more than ten
    /// thousand clients one write each; beyond that, clients should retry later. The byte limit
    /// keeps large values from filling the memory; claims and renewals are small.
    pub(super) fn budget(self) -> Size {
        let bytes = match self {
            Self::Lease | Self::Claim => 16 << 20,
            Self::Data => 64 << 20,
        };
        Size { requests: 16_384, bytes }
    }
}

fn only_moves_ends(txn: &Txn) -> bool {
    let moves_end = |op: &Op| match op {
        Op::Txn(inner) => only_moves_ends(inner),
        op => matches!(op, Op::End(_)),
    };
    !txn.then.is_empty() && txn.otherwise.is_empty() && txn.then.iter().all(moves_end)
}

/// The writes of one kind that wait, and how many runners send them.
pub struct Lane {
    /// The waiting writes.
    pub queue: Queue,
    runners: Mutex<usize>,
}

impl Lane {
    fn new(budget: Size) -> Self {
        Self { queue: Queue::new(budget), runners: Mutex::default() }
    }

    /// Adds a runner if there is work for it.
    pub fn begin_runner(&self) -> bool {
        let mut runners = self.runners.lock();
        let wanted = self.wants_runner(*runners);
        *runners += usize::from(wanted);
        wanted
    }

    /// Removes a runner unless there is work for it. Checked under the lock, so that a new write is
    /// either seen here or starts its own runner.
    pub fn end_runner(&self) -> bool {
        let mut runners = self.runners.lock();
        let ends = !self.wants_runner(*runners - 1);
        *runners -= usize::from(ends);
        ends
    }

    /// Removes a runner even if there is work, because it waits for an old leader.
    pub fn leave_runner(&self) {
        *self.runners.lock() -= 1;
    }

    /// Whether there is work for one more runner besides `others`. Writes that arrive while an
    /// entry is in flight leave together afterwards, since each entry costs a sync on every member.
    /// They leave at once only if they fill an entry.
    fn wants_runner(&self, others: usize) -> bool {
        match others {
            0 => !self.queue.is_empty(),
            others => others < RUNNERS_MAX && self.queue.fills_an_entry(),
        }
    }
}

/// The lanes of one proposer.
pub struct Lanes([Lane; 3]);

impl Default for Lanes {
    fn default() -> Self {
        Self(Kind::ALL.map(|kind| Lane::new(kind.budget())))
    }
}

impl Lanes {
    /// The lane of this kind.
    pub fn of(&self, kind: Kind) -> &Lane {
        let [lease, claim, data] = &self.0;
        match kind {
            Kind::Lease => lease,
            Kind::Claim => claim,
            Kind::Data => data,
        }
    }
}

#[cfg(test)]
mod tests {
    use ringfence_core::{Put, SetEnd};

    use super::*;

    #[test]
    fn a_transaction_that_only_moves_ends_overtakes_puts() {
        let kind = |then| Kind::of_command(&Command::Txn(Txn { then, ..Txn::default() }));
        let (end, put) = (Op::End(SetEnd { key: "a".into(), after_ms: Some(1) }), Op::Put(Put::new("b", "")));
        let nested = |op: &Op| Op::Txn(Txn { then: vec![op.clone()], ..Txn::default() });
        assert_eq!([kind(vec![end.clone()]), kind(vec![nested(&end)])], [Kind::Claim; 2]);
        assert_eq!([kind(vec![nested(&put)]), kind(vec![end, put]), kind(Vec::new())], [Kind::Data; 3]);
    }
}
