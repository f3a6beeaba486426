//! Encodes and decodes the tree's commands, replies and records.

use std::net::IpAddr;

use bytes::Bytes;
use ringfence_core::tree::{
    Acl, AclEntry, Action, Done, Failure, Identity, Imported, Lifetime, NodeError, NodeRecord, Stat, Tree, TreeOp,
    TreeReply,
};
use ringfence_proto::storage::{self as pb, tree_op::Action as Kind, tree_reply::Failure as Cause};

use super::{
    DecodeError,
    fields::{all, own, session_from},
};

pub(super) fn command_to(Tree { session, ids, ops }: &Tree) -> pb::Tree {
    let (ids, ops) = (ids.iter().map(identity_to).collect(), ops.iter().map(op_to).collect());
    pb::Tree { session: session.map_or(0, |id| id.0), ids, ops }
}

pub(super) fn command_from(pb::Tree { session, ids, ops }: pb::Tree) -> Result<Tree, DecodeError> {
    Ok(Tree { session: session_from(session), ids: all(ids, identity_from)?, ops: all(ops, op_from)? })
}

fn op_to(TreeOp { path, action }: &TreeOp) -> pb::TreeOp {
    let op = |kind: Kind, version| pb::TreeOp {
        action: kind.into(),
        path: path.clone(),
        data: action.data().cloned(),
        version,
        ..pb::TreeOp::default()
    };
    match action {
        Action::Found => op(Kind::Found, None),
        Action::Create { acl, lifetime, sequential, .. } => pb::TreeOp {
            acl: acl_to(acl),
            lifetime: lifetime_to(*lifetime),
            sequential: *sequential,
            ..op(Kind::Create, None)
        },
        Action::Delete { version } => op(Kind::Delete, *version),
        Action::SetData { version, .. } => op(Kind::SetData, *version),
        Action::SetAcl { acl, version } => pb::TreeOp { acl: acl_to(acl), ..op(Kind::SetAcl, *version) },
        Action::Check { version } => op(Kind::Check, *version),
        Action::Import(node) => pb::TreeOp {
            acl: acl_to(&node.acl),
            lifetime: lifetime_to(node.lifetime),
            acl_version: node.acl_version,
            creates: node.creates,
            created_wall_ms: node.created_wall_ms,
            modified_wall_ms: node.modified_wall_ms,
            ..op(Kind::Import, Some(node.version))
        },
    }
}

fn op_from(message: pb::TreeOp) -> Result<TreeOp, DecodeError> {
    let kind = message.action();
    let pb::TreeOp { path, data, version, sequential, .. } = message;
    let (acl, lifetime) = (acl_from(message.acl)?, lifetime_from(message.lifetime)?);
    let action = match kind {
        Kind::Unspecified => return Err(DecodeError::Missing("action on a node")),
        Kind::Found => Action::Found,
        Kind::Create => Action::Create { data, acl, lifetime, sequential },
        Kind::Delete => Action::Delete { version },
        Kind::SetData => Action::SetData { data, version },
        Kind::SetAcl => Action::SetAcl { acl, version },
        Kind::Check => Action::Check { version },
        Kind::Import => Action::Import(Box::new(Imported {
            data,
            acl,
            lifetime,
            version: version.ok_or(DecodeError::Missing("version"))?,
            acl_version: message.acl_version,
            creates: message.creates,
            created_wall_ms: message.created_wall_ms,
            modified_wall_ms: message.modified_wall_ms,
        })),
    };
    Ok(TreeOp { path, action })
}

fn acl_to(acl: &Acl) -> Option<pb::Acl> {
    let entry = |entry: &AclEntry| pb::AclEntry {
        permissions: entry.permissions,
        identity: Some(identity_to(&entry.identity)),
    };
    (!acl.is_open()).then(|| pb::Acl { entries: acl.entries().iter().map(entry).collect() })
}

fn acl_from(message: Option<pb::Acl>) -> Result<Acl, DecodeError> {
    let entry = |pb::AclEntry { permissions, identity }| {
        Ok(AclEntry { permissions, identity: identity_from(identity.unwrap_or_default())? })
    };
    message.map_or(Ok(Acl::default()), |acl| all(acl.entries, entry).map(Acl::from))
}

fn identity_to(identity: &Identity) -> pb::AclIdentity {
    use pb::acl_identity::Kind;
    let (kind, bits) = match identity {
        Identity::Anyone => (Kind::Anyone(pb::Blank {}), None),
        Identity::Superuser => (Kind::Superuser(pb::Blank {}), None),
        Identity::SaslSuper => (Kind::SaslSuper(pb::Blank {}), None),
        Identity::Named(name) => (Kind::Named(name.clone()), None),
        Identity::Network(IpAddr::V4(address), bits) => (Kind::Ipv4(address.to_bits()), *bits),
        Identity::Network(IpAddr::V6(address), bits) => (Kind::Ipv6(Bytes::copy_from_slice(&address.octets())), *bits),
    };
    pb::AclIdentity { kind: Some(kind), bits: bits.map(u32::from) }
}

fn identity_from(message: pb::AclIdentity) -> Result<Identity, DecodeError> {
    use pb::acl_identity::Kind;
    let bits = message.bits.map(u8::try_from).transpose().map_err(|_| DecodeError::Range("bits of a network"))?;
    Ok(match message.kind.ok_or(DecodeError::Missing("identity"))? {
        Kind::Anyone(_) => Identity::Anyone,
        Kind::Superuser(_) => Identity::Superuser,
        Kind::SaslSuper(_) => Identity::SaslSuper,
        Kind::Named(name) => Identity::Named(name),
        Kind::Ipv4(address) => Identity::Network(address.to_be_bytes().into(), bits),
        Kind::Ipv6(address) => {
            let octets = <[u8; 16]>::try_from(&address[..]).map_err(|_| DecodeError::Range("address"))?;
            Identity::Network(octets.into(), bits)
        }
    })
}

fn lifetime_to(lifetime: Lifetime) -> Option<pb::Lifetime> {
    use pb::lifetime::Kind;
    let kind = match lifetime {
        Lifetime::Persistent => return None,
        Lifetime::Ephemeral => Kind::Ephemeral(pb::Blank {}),
        Lifetime::Container => Kind::Container(pb::Blank {}),
        Lifetime::ContainerMs(after_ms) => Kind::ContainerMs(after_ms),
        Lifetime::TtlMs(ttl_ms) => Kind::TtlMs(ttl_ms),
    };
    Some(pb::Lifetime { kind: Some(kind) })
}

fn lifetime_from(message: Option<pb::Lifetime>) -> Result<Lifetime, DecodeError> {
    use pb::lifetime::Kind;
    let Some(message) = message else { return Ok(Lifetime::Persistent) };
    Ok(match message.kind.ok_or(DecodeError::Missing("lifetime"))? {
        Kind::Ephemeral(_) => Lifetime::Ephemeral,
        Kind::Container(_) => Lifetime::Container,
        Kind::ContainerMs(after_ms) => Lifetime::ContainerMs(after_ms),
        Kind::TtlMs(ttl_ms) => Lifetime::TtlMs(ttl_ms),
    })
}

pub(super) fn reply_to(TreeReply { revision, results }: &TreeReply) -> pb::TreeReply {
    let reply = pb::TreeReply { revision: *revision, ..pb::TreeReply::default() };
    let Failure { op, error } = match results {
        Ok(results) => return pb::TreeReply { results: results.iter().map(done_to).collect(), ..reply },
        Err(failure) => *failure,
    };
    let cause = match error {
        NodeError::BadPath => Cause::BadPath,
        NodeError::Missing => Cause::Missing,
        NodeError::Forbidden => Cause::Forbidden,
        NodeError::BadVersion => Cause::BadVersion,
        NodeError::Exists => Cause::Exists,
        NodeError::HasChildren => Cause::HasChildren,
        NodeError::ParentEphemeral => Cause::ParentEphemeral,
    };
    pb::TreeReply { failure: cause.into(), failed_op: op as u32, ..reply }
}

pub(super) fn reply_from(message: &pb::TreeReply) -> Result<TreeReply, DecodeError> {
    let failed = |error| Err(Failure { op: message.failed_op as usize, error });
    let results = match Cause::try_from(message.failure).map_err(|_| DecodeError::Missing("cause of a failure"))? {
        Cause::None => Ok(message.results.iter().map(done_from).collect()),
        Cause::BadPath => failed(NodeError::BadPath),
        Cause::Missing => failed(NodeError::Missing),
        Cause::Forbidden => failed(NodeError::Forbidden),
        Cause::BadVersion => failed(NodeError::BadVersion),
        Cause::Exists => failed(NodeError::Exists),
        Cause::HasChildren => failed(NodeError::HasChildren),
        Cause::ParentEphemeral => failed(NodeError::ParentEphemeral),
    };
    Ok(TreeReply { revision: message.revision, results })
}

fn done_to(Done { path, stat }: &Done) -> pb::TreeDone {
    pb::TreeDone {
        path: path.clone(),
        create_revision: stat.create_revision,
        mod_revision: stat.mod_revision,
        children_revision: stat.children_revision,
        created_wall_ms: stat.created_wall_ms,
        modified_wall_ms: stat.modified_wall_ms,
        version: stat.version,
        acl_version: stat.acl_version,
        creates: stat.creates,
        children: stat.children,
        data_bytes: stat.data_bytes,
        session: stat.session.map_or(0, |id| id.0),
    }
}

fn done_from(message: &pb::TreeDone) -> Done {
    let stat = Stat {
        create_revision: message.create_revision,
        mod_revision: message.mod_revision,
        children_revision: message.children_revision,
        created_wall_ms: message.created_wall_ms,
        modified_wall_ms: message.modified_wall_ms,
        version: message.version,
        acl_version: message.acl_version,
        creates: message.creates,
        children: message.children,
        data_bytes: message.data_bytes,
        session: session_from(message.session),
    };
    Done { path: own(&message.path), stat }
}

pub(super) fn record_to(key: Bytes, node: &NodeRecord) -> pb::StateNode {
    pb::StateNode {
        key,
        creates: node.creates,
        children_revision: node.children_revision,
        created_wall_ms: node.created_wall_ms,
        imported_wall_ms: node.imported_wall_ms,
        version_ahead: node.version_ahead,
        acl_version: node.acl_version,
        is_null: node.is_null,
        acl: acl_to(&node.acl),
        lifetime: lifetime_to(node.lifetime),
    }
}

pub(super) fn record_from(message: pb::StateNode) -> Result<NodeRecord, DecodeError> {
    Ok(NodeRecord {
        creates: message.creates,
        children_revision: message.children_revision,
        created_wall_ms: message.created_wall_ms,
        imported_wall_ms: message.imported_wall_ms,
        version_ahead: message.version_ahead,
        acl_version: message.acl_version,
        is_null: message.is_null,
        acl: acl_from(message.acl)?,
        lifetime: lifetime_from(message.lifetime)?,
    })
}
