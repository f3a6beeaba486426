//! A group: the requests of one call. They enter the log together, in their order.

use std::{
    fmt::Display,
    ops::{Add, Sub},
    time::Duration,
};

use ringfence_consensus::Ticket;
use ringfence_core::{Command, Compare, Op, Refusal, Reply, Request, Span, Target, Txn, access::AccessChange};
use tokio::{sync::oneshot, time::Instant};

use super::{errors::WriteError, interest::Interest, pauses::Pauses};
use crate::telemetry::trace::TraceSpan;

/// The sender of a group of writes. Each origin has its own sub-queue, called a *line*.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Origin {
    /// A user of this member; the name is empty for anonymous callers.
    Principal(String),
    /// Writes that other members forward, and this member's internal writes. They all share one
    /// sub-queue, because the forwarding member has already scheduled its users fairly.
    Members,
}

impl Origin {
    pub const ANONYMOUS: Self = Self::Principal(String::new());
}

/// The size of queued writes, or a limit on that size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Size {
    pub requests: usize,
    pub bytes: usize,
    /// See [`super::queueing::cost`].
    pub keys: usize,
}

impl Size {
    pub fn is_within(self, most: Self) -> bool {
        self.requests <= most.requests && self.bytes <= most.bytes && self.keys <= most.keys
    }

    /// Whether nothing more fits into `most`.
    pub fn fills(self, most: Self) -> bool {
        self.requests >= most.requests || self.bytes >= most.bytes || self.keys >= most.keys
    }

    /// Combines requests and bytes into one number that says how much of `budget` this size uses.
    /// The number has no unit, and is useful only for comparing sizes.
    pub fn share_of(self, budget: Self) -> usize {
        self.requests * budget.bytes + self.bytes * budget.requests
    }
}

impl Add for Size {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { requests: self.requests + other.requests, bytes: self.bytes + other.bytes, keys: self.keys + other.keys }
    }
}

impl Sub for Size {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self { requests: self.requests - other.requests, bytes: self.bytes - other.bytes, keys: self.keys - other.keys }
    }
}

/// A group's answer: one reply for each request.
pub type Replies = Vec<Result<Reply, Refusal>>;

/// The requests of one call.
pub struct Group {
    pub requests: Vec<Request>,
    pub bytes: usize,
    /// The keys that the requests visit.
    pub keys: usize,
    /// The sender, which determines the sub-queue that the group waits in.
    pub origin: Origin,
    /// The requests are idempotent, so the proposer retries them after an unknown outcome.
    pub repeatable: bool,
    /// An earlier attempt may have been applied, so the caller must not be told that nothing was
    /// done.
    pub maybe_done: bool,
    /// The group may [wait for another write's entry](super::queueing::riding).
    pub may_ride: bool,
    pub arrived: Instant,
    /// When the proposer stops waiting for a leader.
    pub deadline: Instant,
    /// Says whether the caller still wants the writes.
    pub interest: Interest,
    /// One span for each trace that the group belongs to.
    pub spans: Vec<TraceSpan>,
    /// Set if a follower has forwarded the group, and asks for its place in the entry.
    pub ticket: Option<Ticket>,
    pub answer: oneshot::Sender<Result<Replies, WriteError>>,
}

impl Group {
    /// Creates a group that may be retried for `patience` from now on.
    pub fn new(
        requests: Vec<Request>,
        origin: Origin,
        patience: Duration,
        answer: oneshot::Sender<Result<Replies, WriteError>>,
    ) -> Self {
        let arrived = Instant::now();
        Self {
            bytes: requests.iter().map(weight).sum(),
            keys: 0,
            repeatable: origin != Origin::Members && requests.iter().all(repeatable),
            requests,
            origin,
            maybe_done: false,
            may_ride: false,
            arrived,
            deadline: arrived + patience,
            interest: Interest::current(),
            spans: Vec::new(),
            ticket: None,
            answer,
        }
    }

    /// Whether the group was sent to this member as the leader. Such a group must not be forwarded
    /// again.
    pub fn is_forwarded(&self) -> bool {
        self.origin == Origin::Members
    }

    /// Whether the caller has given up, and may have retried elsewhere. Never true for a
    /// connection's ordered writes: their sequence numbers keep a late one from doing harm.
    pub fn is_abandoned(&self, pauses: &Pauses, now: Instant) -> bool {
        (self.answer.is_closed() || self.interest.has_ended(pauses, now))
            && self.requests.iter().all(|request| request.connection == 0)
    }

    /// Takes a group out of a batch in flight. A copy without a caller keeps its place, so that the
    /// batch's replies still match the other groups.
    pub fn take_from_flight(&mut self) -> Self {
        let copy = Self::new(self.requests.clone(), self.origin.clone(), Duration::ZERO, oneshot::channel().0);
        Self { maybe_done: true, ..std::mem::replace(self, Self { repeatable: false, ..copy }) }
    }

    pub fn size(&self) -> Size {
        Size { requests: self.requests.len(), bytes: self.bytes, keys: self.keys }
    }

    /// Sends the answer, if the caller still waits. Some failures prove only that the last attempt
    /// wasn't applied. If an earlier attempt may have been applied, such a failure is reported as
    /// [`WriteError::Unknown`].
    pub fn answer(self, answer: Result<Replies, WriteError>) {
        let full = |replies: &Replies| {
            replies.iter().filter_map(|reply| reply.as_ref().err()).find_map(WriteError::of_refusal)
        };
        // A full-state refusal normally fails the whole group. Two kinds of group keep one reply
        // per request instead. A forwarded group does, because it may hold many clients' requests.
        // A group of one connection's ordered writes does, because the writes before the refused
        // one were applied.
        let is_ordered = !self.maybe_done && self.requests.first().is_some_and(|request| request.connection != 0);
        let answer = match answer {
            Ok(replies) if !self.is_forwarded() && !is_ordered => full(&replies).map_or(Ok(replies), Err),
            answer => answer,
        };
        let last_alone = match &answer {
            Ok(replies) => replies.iter().any(|reply| reply.as_ref().is_err_and(forgotten)),
            Err(error) => *error != WriteError::Unknown,
        };
        let answer = if self.maybe_done && last_alone { Err(WriteError::Unknown) } else { answer };
        #[cfg(madsim)]
        ringfence_probes::plant!(LostAnswerForgotten => let answer = self.forget_attempts(answer));
        for span in self.spans {
            span.record_write(answer.as_ref().err().map(|error| error as &dyn Display));
        }
        let _ = self.answer.send(answer);
    }
}

/// Whether a retry can get this refusal even though an earlier attempt was applied. Normally the
/// retry would get that attempt's stored reply. With these refusals, the stored reply is gone or is
/// never looked up.
fn forgotten(refusal: &Refusal) -> bool {
    matches!(
        refusal,
        Refusal::SessionUnknown(_)
            | Refusal::SessionExpired(_)
            | Refusal::SequenceTooOld { .. }
            | Refusal::RulesChanged { .. }
            | Refusal::SessionForeign(_)
    )
}

/// Whether applying the request twice gives the same state and reply as applying it once.
fn repeatable(request: &Request) -> bool {
    request.id.is_some()
        || matches!(request.command, Command::OpenSession(_) | Command::RenewSessions { .. } | Command::Claim(_))
}

/// A request's approximate size in bytes, in memory and on the wire.
pub fn weight(request: &Request) -> usize {
    const FIXED: usize = 48;
    let command = match &request.command {
        Command::Txn(txn) => txn_weight(txn),
        Command::Tree(tree) => tree.bytes() + 2 * FIXED * tree.ops.len(),
        Command::ForceRelease { name, reason, .. } => name.len() + reason.len(),
        Command::RenewSessions { ids } => 8 * ids.len(),
        Command::OpenSession(session) => session.owner.len() + session.principal.len() + session.password.len(),
        Command::AttachSession { password, .. } => password.len(),
        Command::AdoptSession { principal, .. } => principal.len(),
        Command::Claim(claim) => claim.name.len() + claim.suffix.len() + claim.value.len(),
        Command::Release { name, .. } | Command::SetPermits { name, .. } => name.len(),
        Command::Withdraw(claims) | Command::Requeue(claims) => claims.names.iter().map(|name| name.len()).sum(),
        Command::Proclaim { name, value, .. } => name.len() + value.len(),
        Command::ChangeAccess(change) => access_weight(change),
        Command::AdvanceRevision { .. }
        | Command::Compact { .. }
        | Command::CloseSession { .. }
        | Command::RaiseLevel { .. }
        | Command::SetInstance { .. } => 0,
    };
    let remark = request.remark.as_ref().map_or(0, |remark| remark.text().len());
    FIXED + command + remark + request.writer.as_ref().map_or(0, |writer| writer.user.len())
}

fn access_weight(change: &AccessChange) -> usize {
    match change {
        AccessChange::PutUser(user) => {
            user.name.len() + user.password.len() + user.roles.iter().map(String::len).sum::<usize>()
        }
        AccessChange::PutRole(role) => {
            role.name.len() + role.rules.iter().map(|rule| span_weight(&rule.span)).sum::<usize>()
        }
        AccessChange::AddPassword { user, password } => user.len() + password.len(),
        AccessChange::RetirePassword(name) | AccessChange::DeleteUser(name) | AccessChange::DeleteRole(name) => {
            name.len()
        }
        AccessChange::SetQuotas { role, .. } => role.len(),
        AccessChange::Enforce(_) => 0,
    }
}

fn txn_weight(txn: &Txn) -> usize {
    const FIXED: usize = 32;
    let compare = |compare: &Compare| {
        let operand = if let Target::Value(value) = &compare.target { value.len() } else { 0 };
        span_weight(&compare.span) + operand
    };
    let op = |op: &Op| match op {
        Op::Put(put) => put.key.len() + put.value.len(),
        Op::Delete(delete) => span_weight(&delete.span),
        Op::Range(_) => 64,
        Op::End(end) => end.key.len(),
        Op::Txn(txn) => txn_weight(txn),
    };
    let ops = txn.then.iter().chain(&txn.otherwise).map(op);
    txn.compare.iter().map(compare).chain(ops).map(|size| FIXED + size).sum()
}

fn span_weight(span: &Span) -> usize {
    match span {
        Span::Key(key) | Span::Prefix(key) | Span::From(key) => key.len(),
        Span::Between { start, end } => start.len() + end.len(),
    }
}
