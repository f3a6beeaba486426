//! Admin calls that change the ZooKeeper tree. `Kv.ImportNodes` compares nodes exported from
//! another system with the tree, and writes the nodes that differ. `Kv.SetNodeAcl` repairs ACLs.

use std::{collections::BTreeSet, net::IpAddr};

use bytes::Bytes;
use ringfence_core::{
    Span, State,
    limits::TREE_OPS_MAX,
    tree::{
        Acl, AclEntry, Action, Failure, Identity, Imported, Lifetime, Node, NodeCount, NodeError, NodeView, ROOT_KEY,
        Tree, TreeOp, path_of,
    },
};
use ringfence_proto::v1;
use ringfence_service::Service;
use tonic::Status;

use crate::{
    convert::header,
    convert_request::session_id_or_none,
    errors::{invalid, limit_exceeded, refused, status},
};

/// Clients must not write this node, since Curator interprets its data as the list of servers.
const CONFIG: &[u8] = b"/zookeeper/config";
/// Limits on how many ACLs one log entry sets, so that the entry stays small and quick to apply.
const BATCH_NODES_MAX: usize = 100;
const BATCH_BYTES_MAX: usize = 512 << 10;

pub async fn set_acl(service: &Service, request: v1::SetNodeAclRequest) -> Result<v1::SetNodeAclResponse, Status> {
    let v1::SetNodeAclRequest { path, acl, recursive } = request;
    if acl.is_empty() {
        return Err(invalid("the ACL is empty"));
    }
    let acl: Acl = acl.into_iter().map(acl_entry).collect::<Result<Vec<_>, _>>()?.into();
    let (state, read) = service.whole_state().await.map_err(status)?;
    if state.read(&Node(path.as_bytes())).map_err(refused)?.is_none() {
        return Err(invalid(format!("ZooKeeper's tree has no node {path:.200}")));
    }
    if path.as_bytes() == CONFIG {
        return Err(invalid("/zookeeper/config stays read-only, since clients take its data for the list of servers"));
    }
    let (mut nodes, mut revision) = (0, read.revision);
    let op = |path: &[u8]| TreeOp {
        path: Bytes::copy_from_slice(path),
        action: Action::SetAcl { acl: acl.clone(), version: None },
    };
    // "0" is the byte after "/", so it ends the range of descendants.
    let key = |last: &[u8]| Bytes::from([ROOT_KEY, path.trim_end_matches('/').as_bytes(), last].concat());
    let (mut ops, mut start) = (vec![op(path.as_bytes())], key(b"/"));
    while !ops.is_empty() {
        while !ops.is_empty() {
            let tree = Tree { session: None, ids: vec![Identity::Superuser], ops: ops.clone() };
            let reply = service.write(tree, None).await.map_err(status)?;
            revision = reply.revision;
            match reply.results {
                Ok(_) => nodes += ops.drain(..).len() as u64,
                // A client has deleted the node meanwhile.
                Err(Failure { op, error: NodeError::Missing }) => drop(ops.remove(op)),
                Err(failure) => return Err(invalid(failure.error.to_string())),
            }
        }
        if recursive {
            ops = next_batch(&state, &mut start, key(b"0"), acl.bytes()).into_iter().map(op).collect();
        }
    }
    Ok(v1::SetNodeAclResponse { header: header(service, revision), nodes })
}

/// Returns the paths of the next nodes between two keys, and moves `start` past them.
fn next_batch<'a>(state: &'a State, start: &mut Bytes, end: Bytes, acl_bytes: usize) -> Vec<&'a [u8]> {
    let (mut paths, mut bytes) = (Vec::new(), 0);
    let keys = state.keys_in(&Span::Between { start: start.clone(), end });
    for path in keys.filter_map(|node| path_of(node.key)).filter(|path| *path != CONFIG) {
        paths.push(path);
        bytes += path.len() + acl_bytes;
        if paths.len() == BATCH_NODES_MAX || bytes >= BATCH_BYTES_MAX {
            break;
        }
    }
    if let Some(last) = paths.last() {
        *start = [ROOT_KEY, last, b"\0"].concat().into();
    }
    paths
}

pub async fn import(service: &Service, request: v1::ImportNodesRequest) -> Result<v1::ImportNodesResponse, Status> {
    let session = session_id_or_none(request.session_id)?;
    check(&request.nodes)?;
    let (state, read) = service.whole_state().await.map_err(status)?;
    let is_founded = state.read(&NodeCount).map_err(refused)? > 0;
    let ops = differences(&state, request.nodes)?;
    drop(state);
    if !is_founded {
        let found = TreeOp { path: Bytes::from_static(b"/"), action: Action::Found };
        let reply = service.write(Tree { session, ids: Vec::new(), ops: vec![found] }, None).await.map_err(status)?;
        if reply.results.is_err_and(|failure| failure.error != NodeError::Exists) {
            return Err(invalid(
                "ordinary keys are in the place of ZooKeeper's tree: delete zk and all keys below zk/",
            ));
        }
    }
    let (written, mut revision) = (ops.len() as u64, read.revision);
    if written > 0 {
        let reply = service.write(Tree { session, ids: Vec::new(), ops }, None).await.map_err(status)?;
        reply.results.map_err(|failure| match failure.error {
            NodeError::Exists => invalid("an ephemeral node has the same path"),
            error => invalid(error.to_string()),
        })?;
        revision = reply.revision;
    }
    Ok(v1::ImportNodesResponse { header: header(service, revision), written })
}

fn check(nodes: &[v1::ImportedNode]) -> Result<(), Status> {
    if nodes.len() > TREE_OPS_MAX {
        return Err(limit_exceeded("operations on nodes", TREE_OPS_MAX, nodes.len()));
    }
    let mut paths = BTreeSet::new();
    if !nodes.iter().all(|node| paths.insert(&node.path)) {
        return Err(invalid("two nodes have the same path"));
    }
    if nodes.iter().any(|node| node.acl.is_empty()) {
        return Err(invalid("a node's ACL is empty"));
    }
    Ok(())
}

/// Returns an operation for each imported node that is missing from the state, or differs from the
/// stored node.
fn differences(state: &State, nodes: Vec<v1::ImportedNode>) -> Result<Vec<TreeOp>, Status> {
    let mut ops = Vec::new();
    for node in nodes {
        let imported = Imported {
            data: node.data,
            acl: node.acl.into_iter().map(acl_entry).collect::<Result<Vec<_>, _>>()?.into(),
            lifetime: Lifetime::Persistent,
            version: node.version,
            acl_version: node.acl_version,
            creates: node.creates,
            created_wall_ms: node.created_wall_ms,
            modified_wall_ms: node.modified_wall_ms,
        };
        let stored = state.read(&Node(node.path.as_bytes())).map_err(refused)?;
        if !stored.is_some_and(|stored| is_equal(&stored, &imported)) {
            ops.push(TreeOp { path: node.path.into(), action: Action::Import(Box::new(imported)) });
        }
    }
    Ok(ops)
}

fn is_equal(NodeView { data, stat, acl, lifetime }: &NodeView, node: &Imported) -> bool {
    // A node imported with time 0 was stored with the time of the import, so 0 matches any time.
    let has_time = node.modified_wall_ms == 0 || node.modified_wall_ms == stat.modified_wall_ms;
    has_time
        && (stat.version, stat.acl_version, stat.creates) == (node.version, node.acl_version, node.creates)
        && (stat.created_wall_ms, *lifetime) == (node.created_wall_ms, node.lifetime)
        && (data, acl) == (&node.data, &node.acl)
}

fn acl_entry(v1::NodeAclEntry { permissions, scheme, id }: v1::NodeAclEntry) -> Result<AclEntry, Status> {
    let identity = match scheme.as_str() {
        "world" => (id == "anyone").then_some(Identity::Anyone),
        "ip" => network(&id),
        _ => (!scheme.is_empty() && !scheme.contains(':')).then(|| Identity::Named(format!("{scheme}:{id}"))),
    };
    let identity = identity.ok_or_else(|| invalid(format!("the ACL entry {scheme:.64}:{id:.64} is invalid")))?;
    Ok(AclEntry { permissions, identity })
}

fn network(id: &str) -> Option<Identity> {
    let (address, bits) = match id.split_once('/') {
        Some((address, bits)) => (address, Some(bits.parse::<u8>().ok()?)),
        None => (id, None),
    };
    let address: IpAddr = address.parse().ok()?;
    let bits_max = if address.is_ipv4() { 32 } else { 128 };
    bits.is_none_or(|bits| bits <= bits_max).then_some(Identity::Network(address, bits))
}
