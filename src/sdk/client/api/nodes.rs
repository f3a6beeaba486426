//! Imports nodes into ZooKeeper's tree.

use ringfence_proto::v1;
pub use ringfence_proto::v1::{ImportedNode, NodeAclEntry};

use super::level::LEVEL_TREE;
use crate::{
    call::{Result, Safety},
    session::Session,
};

impl Session {
    /// Creates or overwrites nodes with their counters and times, in one revision, and returns how
    /// many were missing or different. Give each path once, and parents before their children.
    /// The cluster writes only while this session lives, and only for an admin.
    ///
    /// # Errors
    /// [`Error::Unknown`](crate::Error::Unknown) if the nodes may still be written: close the
    /// session before you import newer versions. A refusal if one of them can't be stored, or the
    /// cluster is below feature level 3.
    pub async fn import_nodes(&self, nodes: Vec<ImportedNode>) -> Result<u64> {
        let client = self.client();
        client.require_level(LEVEL_TREE, v1::Consistency::Linearizable.into()).await?;
        let plan = client.write("import nodes", Safety::Once).about(self.id(), 0);
        Ok(client.call(plan, v1::ImportNodesRequest { nodes, session_id: self.id() }).await?.body.written)
    }
}
