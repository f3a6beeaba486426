//! Lanes: each kind of write has its own queue, budget and runner tasks, so that a flood of one
//! kind never delays the others.
//!
//! This is the bulkhead pattern from Nygard's "Release It!". Within a lane each user's writes keep
//! their order, and users take turns. Writes in different lanes may overtake each other. That is
//! safe, because a client sends a dependent write only after the earlier one is answered.

use bytes::Bytes;
use parking_lot::Mutex;
use ringfence_core::{
    Command, Op, Request, Txn,
    query::{self, ClaimByKey},
};
use ringfence_replica::Replica;

use super::{group::Size, queue::Queue};
use crate::upkeep;

/// Maximum number of a lane's entries in flight.
pub const RUNNERS_MAX: usize = 4;

/// The purpose of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Commands that renew, attach or close a session.
    Lease,
    /// Deletions of a claim's key, as etcd's clients send them. See [`Kind::of_deletion`].
    Release,
    /// Commands that create, change or release a claim on a lock or election. They share a lane so
    /// that a release can't overtake the claim that it releases.
    Claim,
    /// Key writes, and the opening of sessions. Opening isn't urgent, because no lock depends on
    /// the session yet.
    Data,
}

impl Kind {
    /// All kinds.
    pub const ALL: [Self; 4] = [Self::Lease, Self::Release, Self::Claim, Self::Data];

    /// The kind of a group: the least urgent kind among its requests.
    pub fn of(requests: &[Request], replica: &Replica, leads: bool) -> Self {
        requests.iter().map(|request| Self::of_command(&request.command, replica, leads)).max().unwrap_or(Self::Data)
    }

    fn of_command(command: &Command, replica: &Replica, leads: bool) -> Self {
        match command {
            Command::RenewSessions { .. } | Command::AttachSession { .. } | Command::CloseSession { .. } => Self::Lease,
            Command::Claim(_)
            | Command::Withdraw(_)
            | Command::Requeue(_)
            | Command::Release { .. }
            | Command::ForceRelease { .. }
            | Command::SetPermits { .. }
            | Command::Proclaim { .. } => Self::Claim,
            // These transactions are really lock operations: etcd's clients use a transaction to
            // join a lock's queue, and Redis' clients use one to renew or release a lock.
            Command::Txn(txn) if txn.joins_queue() || only_moves_ends(txn) || upkeep::is_marked(command) => Self::Claim,
            Command::Txn(txn) => txn.released_key().map_or(Self::Data, |key| Self::of_deletion(key, replica, leads)),
            Command::Tree(_)
            | Command::ChangeAccess(_)
            | Command::AdvanceRevision { .. }
            | Command::Compact { .. }
            | Command::OpenSession(_)
            | Command::RaiseLevel { .. }
            | Command::SetInstance { .. } => Self::Data,
        }
    }

    /// If others wait for the lock, the leader queues its release with the claims, so that a
    /// hand-off takes one entry. A follower doesn't: it would hold the release back until the claim
    /// is answered, while the leader waits for both. Uncontended locks are faster in two lanes.
    fn of_deletion(key: &Bytes, replica: &Replica, leads: bool) -> Self {
        let Ok(Some(claim)) = replica.read(&ClaimByKey { key: key.clone() }) else { return Self::Data };
        let queue = query::Queue { name: claim.name, limit: 0 };
        if leads && replica.read(&queue).is_ok_and(|queue| queue.waiting > 0) { Self::Claim } else { Self::Release }
    }

    /// The size limit of this lane's queue on one member. The request limit lets more than ten
    /// thousand clients queue one write each; further clients must retry later. The byte limit
    /// keeps large values from filling the memory. It is lower for claims and renewals, which are
    /// small.
    pub(super) fn budget(self) -> Size {
        let bytes = match self {
            Self::Lease | Self::Release | Self::Claim => 16 << 20,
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

/// The queued writes of one kind, and the number of runner tasks that send them.
pub struct Lane {
    /// The waiting writes.
    pub queue: Queue,
    runners: Mutex<usize>,
}

impl Lane {
    fn new(budget: Size) -> Self {
        Self { queue: Queue::new(budget), runners: Mutex::default() }
    }

    /// Registers an additional runner if there is work for one. Returns whether the caller must
    /// start that runner.
    pub fn begin_runner(&self) -> bool {
        let mut runners = self.runners.lock();
        let wanted = self.wants_runner(*runners);
        *runners += usize::from(wanted);
        wanted
    }

    /// Unregisters the calling runner unless there is work for it. Returns whether the runner must
    /// exit. The check runs under the `runners` lock, so a new write is either seen by the check or
    /// starts a runner of its own.
    pub fn end_runner(&self) -> bool {
        let mut runners = self.runners.lock();
        let ends = !self.wants_runner(*runners - 1);
        *runners -= usize::from(ends);
        ends
    }

    /// Unregisters a runner that is stuck waiting for a former leader, so that a new runner can
    /// take over the queue.
    pub fn leave_runner(&self) {
        *self.runners.lock() -= 1;
    }

    /// Whether there is work for one more runner besides `others`. Writes that arrive while an
    /// entry is in flight normally wait and are sent together, since each entry costs a sync on
    /// every member. Those writes get their own runner only if they fill a whole entry.
    fn wants_runner(&self, others: usize) -> bool {
        match others {
            0 => !self.queue.is_empty(),
            others => others < RUNNERS_MAX && self.queue.fills_an_entry(),
        }
    }
}

/// The lanes of one proposer.
pub struct Lanes([Lane; 4]);

impl Default for Lanes {
    fn default() -> Self {
        Self(Kind::ALL.map(|kind| Lane::new(kind.budget())))
    }
}

impl Lanes {
    /// The lane of this kind.
    pub fn of(&self, kind: Kind) -> &Lane {
        let [lease, release, claim, data] = &self.0;
        match kind {
            Kind::Lease => lease,
            Kind::Release => release,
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
    fn a_transaction_that_only_changes_expiry_times_overtakes_puts() {
        let kind = |then| Kind::of_command(&Command::Txn(Txn { then, ..Txn::default() }), &Replica::new(), true);
        let (end, put) = (Op::End(SetEnd { key: "a".into(), after_ms: Some(1) }), Op::Put(Put::new("b", "")));
        let nested = |op: &Op| Op::Txn(Txn { then: vec![op.clone()], ..Txn::default() });
        assert_eq!([kind(vec![end.clone()]), kind(vec![nested(&end)])], [Kind::Claim; 2]);
        assert_eq!([kind(vec![nested(&put)]), kind(vec![end, put]), kind(Vec::new())], [Kind::Data; 3]);
    }
}
