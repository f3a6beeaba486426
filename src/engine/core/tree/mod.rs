//! The tree of nodes, for hierarchical protocols such as ZooKeeper's.
//!
//! Node `/a/b` is stored as the key `zk/a/b`. The root's key is `zk`, and exists only if the root
//! has data. A [`NodeRecord`] stores the metadata that a key has no fields for. A plain leaf node
//! needs no record.
//!
//! The tree is called "founded" once its root has been created. From then on, these invariants
//! hold:
//!
//! - The root has a record. Every other record belongs to a live key below `zk/`.
//! - Every key below `zk/` has a parent. The parent isn't ephemeral, and the parent's record counts
//!   the key as a child.
//! - Only a [`Tree`] command puts keys below `zk/`. Other commands may delete whole subtrees.
//! - A node has an expiry time only if it is a container or TTL node and has no children.
//!
//! Read in this order: `command`, `path`, `acl`; `records`; `plan`, `apply`; `query`.

pub(crate) mod acl;
mod apply;
mod check;
pub(crate) mod command;
mod digest;
pub(crate) mod path;
mod plan;
mod query;
pub(crate) mod records;

pub use acl::{Acl, AclEntry, Identity, NodeChange, permission};
pub use command::{Action, Done, Failure, Imported, Lifetime, NodeError, Stat, Tree, TreeOp, TreeReply};
pub use path::{ROOT_KEY, is_valid_path, key_of, parent_of, path_of};
pub use query::{Children, Descendants, Names, Node, NodeCount, NodeView};
pub use records::NodeRecord;
