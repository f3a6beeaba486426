//! Feature levels, which say which commands and records all members of the cluster support.
//!
//! During an upgrade, members of two releases run side by side. A new command must not enter the
//! log while an old member might have to apply it. So the state has a level, which the leader
//! raises once every member supports a higher level. The level never decreases. See
//! `docs/decisions/feature-level.md`.
//!
//! - Level 1 introduces feature levels.
//! - Level 2 adds nested transactions, attached sessions, users and roles.
//! - Level 3 adds the tree of nodes, and keys that expire.
//! - Level 4 adds the instance id, a superuser for the tree, and larger limits for the tree.
//! - Level 5 adds the calls of a claim, and wide transactions.
//! - Level 6 lets users and roles change without harm to others, bounds the kept replies,
//!   recognises the retries of writes without a session, and records authors and jobs' outcomes.
//! - Level 7 records the longest TTL of a holder, and lets a restored cluster wait it out. It
//!   also makes the anonymous user and the machine token owners of their sessions, and adds the
//!   SASL user `super`, a session's adoption, a request's remark, and roles' quotas.

use crate::access::AccessChange;
use crate::command::{
    Command, Compare, Delete, Op, OpenSession, Put, PutClaim, PutEnd, Request, SessionKind, Span, Target, Txn,
};
use crate::keyspace::selection::{Filter, Range, Select, Sort};
use crate::tree::acl::Identity;
use crate::tree::command::{Lifetime, Tree, TreeOp};

/// The newest level that this version understands.
pub const LEVEL_NEWEST: u32 = 7;

/// The level that adds nested transactions, claims created by a put, attached sessions, users and
/// roles.
pub const LEVEL_ETCD: u32 = 2;

/// The level that adds the [tree](crate::tree) and keys that expire.
pub const LEVEL_TREE: u32 = 3;

/// The level that adds the cluster's instance id.
pub const LEVEL_INSTANCE: u32 = 4;

/// The level that adds a superuser and larger limits to the tree, and that lets the deletion of a
/// session's keys span several entries.
pub const LEVEL_LARGE_TREE: u32 = 4;

/// The level at which a claim keeps the ids of the calls that asked for it.
pub const LEVEL_CALLS: u32 = 5;

/// The level that adds [wide transactions](crate::limits::TXN_WIDE_PARTS_MAX).
pub const LEVEL_WIDE: u32 = 5;

/// The level at which a change of the rules refuses only the requests of those who lose by it. It
/// also adds a user's old password, the machine token's mark, rules that are enforced before any
/// admin exists, and the rights for closing a session without an owner.
pub const LEVEL_ACCESS: u32 = 6;

/// The level that bounds the [kept replies](crate::limits::KEPT_REPLIES_BYTES_MAX) of all sessions
/// together.
pub const LEVEL_KEPT_REPLIES: u32 = 6;

/// The level that adds a write's [id without a session](crate::WriteId).
pub const LEVEL_SINGLE_WRITES: u32 = 6;

/// The level that [bounds](crate::limits::REPLY_BYTES_MAX) a transaction's whole reply.
pub const LEVEL_WHOLE_REPLIES: u32 = 6;

/// The level at which each version has an [author](crate::Author).
pub const LEVEL_AUTHORS: u32 = 6;

/// The level at which a release or a close may carry a [job's outcome](crate::JobOutcome).
pub const LEVEL_OUTCOMES: u32 = 6;

/// The level that adds the record of [holders](crate::Holders).
pub const LEVEL_HOLDERS: u32 = 7;

/// The level that adds a session's [opener](crate::Opener), and reserves an empty session to its
/// owner.
pub const LEVEL_OWNERS: u32 = 7;

/// The level that adds the [SASL user `super`](Identity::SaslSuper).
pub const LEVEL_SASL_SUPER: u32 = 7;

/// The level at which a SASL login is a user, and [adopts](Command::AdoptSession) its session.
pub const LEVEL_SASL_USERS: u32 = 7;

/// The level at which a release or a close may carry a [remark](crate::Remark).
pub const LEVEL_REMARKS: u32 = 7;

/// The level that adds a role's [quotas](crate::access::Quotas).
pub const LEVEL_QUOTAS: u32 = 7;

/// Returns the format number of snapshots and data directories at a level. An older release that
/// finds a higher format number asks for an upgrade, instead of reporting unknown records as
/// damage.
pub const fn file_format(level: u32) -> u32 {
    match level {
        ..LEVEL_TREE => 1,
        LEVEL_TREE => 2,
        LEVEL_INSTANCE => 3,
        LEVEL_CALLS => 4,
        LEVEL_ACCESS => 5,
        LEVEL_HOLDERS.. => 6,
    }
}

impl Request {
    /// Returns the lowest feature level at which this request may be proposed. Members that support
    /// only a lower level can't decode the request.
    pub fn level(&self) -> u32 {
        if matches!(self.command, Command::OpenSession(OpenSession { opener: Some(_), .. })) {
            return LEVEL_OWNERS;
        }
        if matches!(&self.command, Command::Tree(tree) if tree.ids.contains(&Identity::SaslSuper)) {
            return LEVEL_SASL_SUPER;
        }
        if matches!(self.command, Command::ChangeAccess(AccessChange::SetQuotas { .. })) {
            return LEVEL_QUOTAS;
        }
        if self.remark.is_some() {
            return LEVEL_REMARKS;
        }
        if self.write_id.is_some() {
            return LEVEL_SINGLE_WRITES;
        }
        if self.outcome.is_some() {
            return LEVEL_OUTCOMES;
        }
        if self.writer.is_some() {
            return LEVEL_AUTHORS;
        }
        if self.by.as_ref().is_some_and(|by| by.is_machine) {
            return LEVEL_ACCESS;
        }
        let level = command_level(&self.command);
        level.max(etcd_level_if(self.by.is_some() || self.connection != 0))
    }
}

fn etcd_level_if(is_needed: bool) -> u32 {
    if is_needed { LEVEL_ETCD } else { 0 }
}

fn command_level(command: &Command) -> u32 {
    match command {
        Command::Txn(txn) => txn_level(txn),
        Command::Tree(tree) => tree_level(tree),
        Command::Claim(claim) if claim.call != 0 => LEVEL_CALLS,
        Command::Withdraw(_) | Command::Requeue(_) => LEVEL_CALLS,
        Command::ForceRelease { reason, .. } if !reason.is_empty() => LEVEL_TREE,
        Command::OpenSession(OpenSession { principal, kind, .. }) => {
            etcd_level_if(!principal.is_empty() || *kind != SessionKind::Own)
        }
        Command::ChangeAccess(AccessChange::AddPassword { .. } | AccessChange::RetirePassword(_)) => LEVEL_ACCESS,
        Command::AdoptSession { .. } => LEVEL_SASL_USERS,
        Command::AdvanceRevision { .. }
        | Command::AttachSession { .. }
        | Command::SetPermits { .. }
        | Command::ChangeAccess(_) => LEVEL_ETCD,
        Command::Compact { .. }
        | Command::RenewSessions { .. }
        | Command::CloseSession { .. }
        | Command::Claim(_)
        | Command::Release { .. }
        | Command::ForceRelease { .. }
        | Command::Proclaim { .. }
        | Command::RaiseLevel { .. }
        // `SetInstance` needs no minimum level. An older member decodes it as a `RaiseLevel`
        // command, and reports that it doesn't support the requested level.
        | Command::SetInstance { .. } => 0,
    }
}

fn tree_level(Tree { ids, ops, .. }: &Tree) -> u32 {
    let has_own_end = |op: &TreeOp| matches!(op.action.lifetime(), Some(Lifetime::ContainerMs(_)));
    if ids.contains(&Identity::Superuser) || ops.iter().any(has_own_end) { LEVEL_LARGE_TREE } else { LEVEL_TREE }
}

fn txn_level(Txn { compare, then, otherwise }: &Txn) -> u32 {
    let compared = compare.iter().map(compare_level).fold(0, u32::max);
    then.iter().chain(otherwise).map(op_level).fold(compared, u32::max)
}

fn compare_level(compare: &Compare) -> u32 {
    match compare.target {
        Target::End(_) | Target::Clock(_) => LEVEL_TREE,
        _ => etcd_level_if(!matches!(compare.span, Span::Key(_)) || compare.value_required),
    }
}

fn op_level(op: &Op) -> u32 {
    match op {
        Op::Put(Put { keep_value, keep_session, claim, anew, end: PutEnd::Never, .. }) => {
            etcd_level_if(*keep_value || *keep_session || *claim != PutClaim::Refuse || *anew)
        }
        Op::Put(_) | Op::End(_) => LEVEL_TREE,
        Op::Delete(Delete { span, release_claims, .. }) => {
            etcd_level_if(*release_claims || matches!(span, Span::From(_)))
        }
        Op::Range(Range { select, sort, filter, whole, .. }) => {
            let is_open_ended = matches!(select, Select::Span(Span::From(_)));
            etcd_level_if(*whole || *sort != Sort::Key || *filter != Filter::default() || is_open_ended)
        }
        Op::Txn(inner) => txn_level(inner).max(LEVEL_ETCD),
    }
}
