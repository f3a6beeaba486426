//! Lanes: each kind of write has its own queue, budget and task, so that a flood of one
//! kind never delays the others.
//!
//! This is the bulkhead pattern from Nygard's "Release It!". Within a lane each user's writes keep
//! their order, and users take turns. Writes in different lanes may overtake each other. That is
//! safe, because a client sends a dependent write only after the earlier one is answered.

use ringfence_core::{Command, Op, Request, Txn, query::ClaimByKey};
use ringfence_replica::Replica;

use super::queue::Queue;
use crate::proposer::group::Size;

/// The purpose of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Commands that renew, attach or close a session.
    Lease,
    /// Commands that create, change or release a claim on a lock or election. They share a lane so
    /// that a release can't overtake the claim that it releases.
    Claim,
    /// Key writes, and the opening of sessions. Opening isn't urgent, because no lock depends on
    /// the session yet. Any write that visits very many keys waits here too.
    Data,
}

impl Kind {
    /// All kinds, in the order of their declaration.
    pub const ALL: [Self; 3] = [Self::Lease, Self::Claim, Self::Data];

    /// The kind of a group: the least urgent kind among its requests.
    pub fn of(requests: &[Request], replica: &Replica) -> Self {
        requests.iter().map(|request| Self::of_command(&request.command, replica)).max().unwrap_or(Self::Data)
    }

    fn of_command(command: &Command, replica: &Replica) -> Self {
        match command {
            Command::RenewSessions { .. }
            | Command::AttachSession { .. }
            | Command::AdoptSession { .. }
            | Command::CloseSession { .. } => Self::Lease,
            Command::Claim(_)
            | Command::Withdraw(_)
            | Command::Requeue(_)
            | Command::Release { .. }
            | Command::ForceRelease { .. }
            | Command::SetPermits { .. }
            | Command::Proclaim { .. } => Self::Claim,
            // These transactions are really lock operations: etcd's clients use a transaction to
            // join a lock's queue, and Redis' clients use one to renew or release a lock.
            Command::Txn(txn) if txn.joins_queue() || only_moves_ends(txn) || txn.is_lock_upkeep() => Self::Claim,
            Command::Txn(txn) => match txn.released_key().map(|key| replica.read(&ClaimByKey { key: key.clone() })) {
                Some(Ok(Some(_))) => Self::Claim,
                _ => Self::Data,
            },
            Command::Tree(_)
            | Command::ChangeAccess(_)
            | Command::AdvanceRevision { .. }
            | Command::Compact { .. }
            | Command::OpenSession(_)
            | Command::RaiseLevel { .. }
            | Command::SetInstance { .. } => Self::Data,
        }
    }

    /// The size limit of this lane's queue on one member. The request limit lets more than ten
    /// thousand clients queue one write each; further clients must retry later. The byte limit
    /// keeps large values from filling the memory. It is lower for claims and renewals, which are
    /// small.
    pub(crate) fn budget(self) -> Size {
        let bytes = match self {
            Self::Lease | Self::Claim => 16 << 20,
            Self::Data => 64 << 20,
        };
        Size { requests: 16_384, bytes, keys: usize::MAX }
    }
}

fn only_moves_ends(txn: &Txn) -> bool {
    let moves_end = |op: &Op| match op {
        Op::Txn(inner) => only_moves_ends(inner),
        op => matches!(op, Op::End(_)),
    };
    !txn.then.is_empty() && txn.otherwise.is_empty() && txn.then.iter().all(moves_end)
}

pub struct Lanes([Queue; 3]);

impl Default for Lanes {
    fn default() -> Self {
        Self(Kind::ALL.map(|kind| Queue::new(kind.budget())))
    }
}

impl Lanes {
    pub fn of(&self, kind: Kind) -> &Queue {
        &self.0[kind as usize]
    }
}
