//! The tree of nodes, for protocols with a hierarchy such as ZooKeeper's.
//!
//! Node `/a/b` is the key `zk/a/b`. The root has the key `zk` only once it has data. A
//! [`NodeRecord`] stores the parts of a node that its key can't; a plain leaf needs none.
//!
//! Invariants, once the root has been created (the tree is "founded"):
//!
//! - The root has a record. Every other record belongs to a live key below `zk/`.
//! - Every key below `zk/` has a parent that isn't ephemeral, whose record counts it.
//! - Only a [`Tree`] command puts these keys. Other commands may delete whole subtrees.
//! - Only a container or TTL node without children has an expiry time.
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
