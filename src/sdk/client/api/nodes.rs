//! Imports nodes into ZooKeeper's tree, and repairs their ACLs.

use ringfence_proto::v1;
pub use ringfence_proto::v1::{ImportedNode, NodeAclEntry};

use crate::{
    Client,
    call::{Result, Safety},
    session::Session,
};

impl Client {
    /// Replaces the ACL of a ZooKeeper node, regardless of what the current ACL allows, and returns
    /// the number of nodes changed. With `recursive`, the call also replaces the ACLs of all
    /// descendants. The caller must be an admin.
    ///
    /// # Errors
    /// A refusal if the node doesn't exist, or the ACL is invalid. After any other error, some
    /// nodes may already have the new ACL. It is safe to repeat the call.
    pub async fn set_node_acl(&self, path: &str, acl: Vec<NodeAclEntry>, recursive: bool) -> Result<u64> {
        let plan = self.write("set ACL", Safety::Once);
        Ok(self.call(plan, v1::SetNodeAclRequest { path: path.to_owned(), acl, recursive }).await?.body.nodes)
    }
}

impl Session {
    /// Creates or overwrites nodes with their counters and times, in one revision, and returns how
    /// many of the nodes were missing or different before. Give each path once, and parents before
    /// their children. The cluster accepts the import only while this session is alive, and only
    /// from an admin.
    ///
    /// # Errors
    /// [`Error::Unknown`](crate::Error::Unknown) if the nodes may still be written: close the
    /// session before you import newer versions. A refusal if one of the nodes can't be stored.
    pub async fn import_nodes(&self, nodes: Vec<ImportedNode>) -> Result<u64> {
        let client = self.client();
        let plan = client.write("import nodes", Safety::Once).about(self.id(), 0);
        Ok(client.call(plan, v1::ImportNodesRequest { nodes, session_id: self.id() }).await?.body.written)
    }
}
