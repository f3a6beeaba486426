//! `ringfence zookeeper`: repairs the ACLs of nodes.

use crate::args::zookeeper::{SetAclArgs, ZookeeperCommand};
use crate::context::{Context, Done};
use crate::output::Object;

/// Runs a `zookeeper` subcommand.
pub async fn run(context: &Context, command: ZookeeperCommand) -> Done {
    let ZookeeperCommand::SetAcl(SetAclArgs { path, acl, recursive }) = command;
    let acl = acl.into_iter().flat_map(|entries| entries.0).collect();
    let nodes = context.client.set_node_acl(&path, acl, recursive).await?;
    let object = || Object::new().field("path", path.as_str()).field("nodes", nodes);
    context.finish(object, || format!("set the ACL of {nodes} node{}", if nodes == 1 { "" } else { "s" }))
}
