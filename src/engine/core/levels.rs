//! Feature levels: the commands and records that all members of the cluster support.
//!
//! Members of two versions run side by side during an upgrade, and a new command must not enter the
//! log while an old member would apply it. So the state has a level, which the leader raises once
//! every member supports more. It never falls. See `docs/decisions/feature-level.md`.
//!
//! | level | adds |
//! |---|---|
//! | 1 | the level itself |
//! | 2 | nested transactions, attached sessions, users and roles |
//! | 3 | the tree of nodes, keys that expire |
//! | 4 | the instance id; the tree's superuser and larger limits |

use crate::command::{
    Command, Compare, Delete, Op, OpenSession, Put, PutClaim, PutEnd, Request, SessionKind, Span, Target, Txn,
};
use crate::query::{Filter, Range, Select, Sort};
use crate::tree::acl::Identity;
use crate::tree::command::{Lifetime, Tree, TreeOp};

/// The newest level that this version understands.
pub const LEVEL_NEWEST: u32 = 4;

/// The level of nested transactions, claims by transaction, attached sessions, users and roles.
pub const LEVEL_ETCD: u32 = 2;

/// The name of [`LEVEL_ETCD`] in earlier releases.
#[doc(hidden)]
pub const LEVEL_DOORS: u32 = LEVEL_ETCD;

/// The level that adds the [tree](crate::tree) and keys that expire.
pub const LEVEL_TREE: u32 = 3;

/// The level that adds the cluster's instance id.
pub const LEVEL_INSTANCE: u32 = 4;

/// The level of the tree's superuser and larger limits, and of ending a session over several
/// entries.
pub const LEVEL_LARGE_TREE: u32 = 4;

/// Returns the format number of snapshots and data directories at a level. An older version that
/// sees it asks for an upgrade, instead of reporting unknown records as damage.
pub const fn file_format(level: u32) -> u32 {
    match level {
        ..LEVEL_TREE => 1,
        LEVEL_TREE => 2,
        LEVEL_INSTANCE.. => 3,
    }
}

impl Request {
    /// Returns the lowest feature level at which this request may be proposed. Members that only
    /// support a lower level can't decode it.
    pub fn level(&self) -> u32 {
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
        Command::ForceRelease { reason, .. } if !reason.is_empty() => LEVEL_TREE,
        Command::OpenSession(OpenSession { principal, kind, .. }) => {
            etcd_level_if(!principal.is_empty() || *kind != SessionKind::Own)
        }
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
        // `SetInstance` needs no level: an older member decodes it as a raise to a level that it
        // doesn't support, and reports that.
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
