//! The command that changes the tree, and its reply.

use bytes::Bytes;

use super::acl::{Acl, Identity};
use crate::ids::{Revision, SessionId};

/// Operations on nodes, which are applied in one revision or not at all. Each operation sees the
/// effects of the earlier operations.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tree {
    /// The session that will own any ephemeral nodes that the operations create.
    pub session: Option<SessionId>,
    /// The caller's identities, for ACLs.
    pub ids: Vec<Identity>,
    /// The operations, in order.
    pub ops: Vec<TreeOp>,
}

impl Tree {
    /// Whether this command is a repair by an admin, which bypasses the ACLs. A superuser without a
    /// session is an admin. A superuser with a session is a ZooKeeper client.
    pub fn is_repair(&self) -> bool {
        self.session.is_none() && self.ids.contains(&Identity::Superuser)
    }

    /// Approximate bytes of paths, data, identities and ACLs.
    pub fn bytes(&self) -> usize {
        let op_bytes = |op: &TreeOp| {
            op.path.len() + op.action.data().map_or(0, Bytes::len) + op.action.acl().map_or(0, Acl::bytes)
        };
        self.ids.iter().map(Identity::bytes).chain(self.ops.iter().map(op_bytes)).sum()
    }
}

/// An operation on one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TreeOp {
    /// The node's path, such as `/a/b`. For a sequential node, this is the prefix to which the
    /// sequence number is appended.
    pub path: Bytes,
    /// The change to make.
    pub action: Action,
}

/// A change to a node. `None` as data stands for ZooKeeper's null, which clients distinguish from
/// empty data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Creates the root, `/`. Fails with [`NodeError::Exists`] if the root exists, and with
    /// [`NodeError::HasChildren`] if ordinary keys already occupy the tree's part of the keyspace.
    Found,
    /// Creates a node. Requires the `CREATE` permission on the parent.
    Create {
        /// The node's data.
        data: Option<Bytes>,
        /// The node's ACL.
        acl: Acl,
        /// When the node is deleted automatically.
        lifetime: Lifetime,
        /// Whether to append a sequence number to the path. The number says how many children were
        /// ever created under the parent, and is padded to ten digits.
        sequential: bool,
    },
    /// Deletes a node, which must have no children. Requires the `DELETE` permission on the parent.
    Delete {
        /// The expected [`Stat::version`]; `None` accepts any.
        version: Option<u32>,
    },
    /// Sets the node's data. Requires the `WRITE` permission.
    SetData {
        /// The new data.
        data: Option<Bytes>,
        /// The expected [`Stat::version`]; `None` accepts any.
        version: Option<u32>,
    },
    /// Sets the node's ACL. Requires the `ADMIN` permission.
    SetAcl {
        /// The new ACL.
        acl: Acl,
        /// The expected [`Stat::acl_version`]; `None` accepts any.
        version: Option<u32>,
    },
    /// Checks that the node exists and has the expected version. Requires the `READ` permission.
    Check {
        /// The expected [`Stat::version`]; `None` accepts any.
        version: Option<u32>,
    },
    /// Creates or overwrites a node with the given counters, regardless of ACLs. The parent's count
    /// of created children doesn't change, because that count is imported with the parent. An
    /// import that leaves the node unchanged causes no event.
    Import(Box<Imported>),
}

impl Action {
    /// Returns the data that the action writes.
    pub fn data(&self) -> Option<&Bytes> {
        match self {
            Self::Create { data, .. } | Self::SetData { data, .. } => data.as_ref(),
            Self::Import(node) => node.data.as_ref(),
            Self::Found | Self::Delete { .. } | Self::SetAcl { .. } | Self::Check { .. } => None,
        }
    }

    /// Returns the lifetime of the node that the action creates.
    pub(crate) fn lifetime(&self) -> Option<Lifetime> {
        match self {
            Self::Create { lifetime, .. } => Some(*lifetime),
            Self::Import(node) => Some(node.lifetime),
            Self::Found | Self::Delete { .. } | Self::SetData { .. } | Self::SetAcl { .. } | Self::Check { .. } => None,
        }
    }

    /// Returns the ACL that the action writes.
    pub fn acl(&self) -> Option<&Acl> {
        match self {
            Self::Create { acl, .. } | Self::SetAcl { acl, .. } => Some(acl),
            Self::Import(node) => Some(&node.acl),
            Self::Found | Self::Delete { .. } | Self::SetData { .. } | Self::Check { .. } => None,
        }
    }
}

/// When a node is deleted automatically.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Lifetime {
    /// The node is never deleted automatically.
    #[default]
    Persistent,
    /// The node is deleted when [`Tree::session`] ends. The node can't have children.
    Ephemeral,
    /// The node is deleted [`crate::limits::CONTAINER_END_MS`] after its last child was deleted.
    Container,
    /// The node is deleted this many milliseconds after its last child was deleted.
    ContainerMs(u64),
    /// The node is deleted after this many milliseconds during which it had no children and its
    /// data didn't change.
    TtlMs(u64),
}

/// A node imported from another system. See [`Stat`] for the counters and times.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Imported {
    /// The node's data.
    pub data: Option<Bytes>,
    /// The node's ACL.
    pub acl: Acl,
    /// The node's lifetime, which can't be `Ephemeral` because sessions can't be imported.
    pub lifetime: Lifetime,
    /// The data's version.
    pub version: u32,
    /// The ACL's version.
    pub acl_version: u32,
    /// The number of children ever created. This is also the sequence number that the next
    /// sequential child gets.
    pub creates: u64,
    /// The node's creation time.
    pub created_wall_ms: u64,
    /// The time at which the node's data was last set.
    pub modified_wall_ms: u64,
}

/// A node's counters and times.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stat {
    /// The revision that created the node; 0 for the root.
    pub create_revision: Revision,
    /// The revision that last set the node's data.
    pub mod_revision: Revision,
    /// The revision that last created or deleted a child. Until the first child is created, this is
    /// the revision that created the node.
    pub children_revision: Revision,
    /// The leader's wall clock when the node was created, in milliseconds since 1970.
    pub created_wall_ms: u64,
    /// The leader's wall clock when the node's data was last set.
    pub modified_wall_ms: u64,
    /// How often the node's data was set. Wraps around.
    pub version: u32,
    /// How often the node's ACL was set. Wraps around.
    pub acl_version: u32,
    /// How many children were ever created.
    pub creates: u64,
    /// The current number of children.
    pub children: u64,
    /// The length of the node's data, in bytes.
    pub data_bytes: u64,
    /// The session that owns the node, if it is ephemeral.
    pub session: Option<SessionId>,
}

/// The reply to a [`Tree`] command. A failed operation is reported in a reply, not as a refusal,
/// because the caller needs the revision at which it failed. The failure reveals something about
/// the state at that revision, so the caller's next read must not see an older state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TreeReply {
    /// The revision that the command created, or at which the command failed.
    pub revision: Revision,
    /// A result for each operation, or the first failure.
    pub results: Result<Vec<Done>, Failure>,
}

/// The result of an operation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Done {
    /// The path of a created node; empty for other operations.
    pub path: Bytes,
    /// The node's counters right after the operation, if the operation created the node or set its
    /// data or ACL. Otherwise all zeros.
    pub stat: Stat,
}

/// The first operation that failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The operation's index in the command.
    pub op: usize,
    /// The cause.
    pub error: NodeError,
}

/// Why an operation failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NodeError {
    /// The path is invalid (see [`super::is_valid_path`]) or too long, or the operation tries to
    /// delete the root.
    #[error("the path is invalid or too long")]
    BadPath,
    /// The node or its parent doesn't exist. No node exists until the root has been created.
    #[error("the node or its parent doesn't exist")]
    Missing,
    /// The ACL doesn't grant the needed permission. See [`Action`].
    #[error("the ACL forbids it")]
    Forbidden,
    /// The operation expected another version.
    #[error("the version doesn't match")]
    BadVersion,
    /// The node already exists. An import fails with this error only if the existing node is
    /// ephemeral.
    #[error("the node exists")]
    Exists,
    /// The node to delete has children. When creating the root, this means that ordinary keys
    /// already exist in the tree's part of the keyspace.
    #[error("the node has children")]
    HasChildren,
    /// Ephemeral nodes can't have children.
    #[error("the parent is ephemeral")]
    ParentEphemeral,
}
