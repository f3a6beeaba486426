//! Translates writes into the core's commands, and their replies back.

use std::cmp::Ordering;

use bytes::Bytes;
use ringfence_core::{
    Reply, Revision, SessionId,
    limits::{REQUEST_BYTES_MAX, TREE_OPS_MAX},
    tree::{Acl, AclEntry, Action, Done, Failure, Identity, Lifetime, NodeError, Tree, TreeOp, TreeReply, permission},
};
use ringfence_service::ServiceError;
use ringfence_zookeeper_wire::{Create, Request, Response, code, flags, op};

use crate::{
    acl, quotas,
    reads::{Answer, stat, text},
};

/// ZooKeeper's longest TTL, about 35 years.
const TTL_MS_MAX: i64 = (1 << 40) - 1;
const CONFIG: &str = "/zookeeper/config";
const SYSTEM_PATHS: [&str; 3] = ["/zookeeper", CONFIG, quotas::ROOT];

/// Returns the nodes that always exist. Clients can't write `config`, since Curator would take its
/// data for the list of servers.
pub fn system_nodes() -> [(&'static str, Acl); 3] {
    let read_only = || vec![AclEntry { permissions: permission::READ, identity: Identity::Anyone }].into();
    SYSTEM_PATHS.map(|path| (path, if path == CONFIG { read_only() } else { Acl::default() }))
}

/// Whether a request goes through the log.
pub fn is_write(request: &Request) -> bool {
    matches!(
        request,
        Request::Create(_)
            | Request::Delete { .. }
            | Request::SetData { .. }
            | Request::SetAcl { .. }
            | Request::Check { .. }
            | Request::Multi(_)
            | Request::CloseSession
    )
}

/// The parts of a write that its reply depends on.
pub enum Form {
    Single {
        op: i32,
    },
    /// `invalid` has the index and the code of an operation that the core doesn't get to see.
    Multi {
        ops: Vec<i32>,
        invalid: Option<(usize, i32)>,
    },
}

/// Translates a write to nodes, or refuses it with a code.
pub fn translate(request: Request, session: SessionId, ids: &[Identity]) -> Result<(Tree, Form), i32> {
    let tree = |ops| Tree { session: Some(session), ids: ids.to_vec(), ops };
    let Request::Multi(parts) = request else {
        let form = Form::Single { op: request.op() };
        return Ok((tree(vec![operation(request, ids)?]), form));
    };
    if parts.len() > TREE_OPS_MAX {
        return Err(code::SYSTEM);
    }
    let kinds = parts.iter().map(Request::op).collect();
    let (mut ops, mut invalid, mut acl_entries) = (Vec::with_capacity(parts.len()), None, 0);
    for part in parts {
        match operation(part, ids) {
            Ok(op) => {
                // `auth` expands, so a short request could otherwise take much memory.
                if let Action::Create { acl, .. } = &op.action {
                    acl_entries += acl.entries().len();
                }
                if acl_entries * size_of::<AclEntry>() > REQUEST_BYTES_MAX {
                    return Err(code::SYSTEM);
                }
                ops.push(op);
            }
            Err(code) => {
                // An earlier operation may fail first. So they run, and then one that always fails.
                invalid = Some((ops.len(), code));
                ops.push(TreeOp { path: Bytes::new(), action: Action::Check { version: None } });
                break;
            }
        }
    }
    Ok((tree(ops), Form::Multi { ops: kinds, invalid }))
}

fn operation(request: Request, ids: &[Identity]) -> Result<TreeOp, i32> {
    let expected = |version: i32| (version != -1).then_some(version.cast_unsigned());
    let (path, action) = match request {
        Request::Create(create) => {
            let (lifetime, sequential) = mode(&create)?;
            let Create { path, data, acl, .. } = create;
            if !path.contains('/') || path.contains('\0') {
                return Err(code::BAD_ARGUMENTS);
            }
            (path, Action::Create { data, acl: acl::from_wire(&acl, ids)?, lifetime, sequential })
        }
        Request::Delete { path, .. } if SYSTEM_PATHS.contains(&&*path) => return Err(code::BAD_ARGUMENTS),
        Request::Delete { path, version } => (path, Action::Delete { version: expected(version) }),
        Request::SetData { path, data, version } => (path, Action::SetData { data, version: expected(version) }),
        Request::SetAcl { path, acl, version } => {
            (path, Action::SetAcl { acl: acl::from_wire(&acl, ids)?, version: expected(version) })
        }
        Request::Check { path, version } => (path, Action::Check { version: expected(version) }),
        _ => return Err(code::UNIMPLEMENTED),
    };
    Ok(TreeOp { path: path.into(), action })
}

/// Returns how a new node ends, and whether it is sequential.
pub fn mode(create: &Create) -> Result<(Lifetime, bool), i32> {
    let lifetime = match create.flags {
        flags::TTL | flags::TTL_SEQUENTIAL if (1..=TTL_MS_MAX).contains(&create.ttl_ms) => {
            Lifetime::TtlMs(create.ttl_ms.cast_unsigned())
        }
        _ if create.op == op::CREATE_TTL && create.ttl_ms >= 0 => return Err(code::BAD_ARGUMENTS),
        flags::PERSISTENT | flags::SEQUENTIAL => Lifetime::Persistent,
        flags::EPHEMERAL | flags::EPHEMERAL_SEQUENTIAL => Lifetime::Ephemeral,
        flags::CONTAINER => Lifetime::Container,
        _ => return Err(code::BAD_ARGUMENTS),
    };
    Ok((lifetime, matches!(create.flags, flags::SEQUENTIAL | flags::EPHEMERAL_SEQUENTIAL | flags::TTL_SEQUENTIAL)))
}

impl Form {
    /// Translates the reply, and returns it with the revision at which it was decided, or 0.
    pub fn answer(&self, reply: Result<Reply, ServiceError>) -> (Revision, Answer) {
        let TreeReply { revision, results } = match reply {
            Ok(Reply::Tree(reply)) => reply,
            Ok(_) => return (0, Ok(Response::Empty)),
            Err(ServiceError::Forbidden { .. } | ServiceError::Unidentified(_)) => return (0, Err(code::NO_AUTH)),
            // Java clients throw on codes that they don't know, such as that for quotas.
            Err(_) => return (0, Err(code::SYSTEM)),
        };
        let answer = match (self, results) {
            (Self::Single { op }, Ok(done)) => done.first().map(|done| response(*op, done).1).ok_or(code::SYSTEM),
            (Self::Single { .. }, Err(failure)) => Err(code_of(failure.error)),
            (Self::Multi { ops, .. }, Ok(done)) => {
                Ok(Response::Multi(ops.iter().zip(&done).map(|(op, done)| Ok(response(*op, done))).collect()))
            }
            (Self::Multi { ops, invalid }, Err(Failure { op: failed, error })) => {
                let cause = invalid.filter(|(index, _)| *index == failed).map_or(code_of(error), |(_, code)| code);
                let codes = (0..ops.len()).map(|index| match index.cmp(&failed) {
                    Ordering::Less => code::OK,
                    Ordering::Equal => cause,
                    Ordering::Greater => code::ROLLED_BACK,
                });
                Ok(Response::Multi(codes.map(Err).collect()))
            }
        };
        (revision, answer)
    }
}

/// Returns an operation's response, and the number that it has in the reply to a multi.
fn response(op: i32, done: &Done) -> (i32, Response) {
    match op {
        op::CREATE => (op, Response::Path(text(&done.path))),
        op::CREATE2 | op::CREATE_CONTAINER | op::CREATE_TTL => {
            (op::CREATE2, Response::Created(text(&done.path), stat(&done.stat)))
        }
        op::SET_DATA | op::SET_ACL => (op, Response::Stat(stat(&done.stat))),
        _ => (op, Response::Empty),
    }
}

fn code_of(error: NodeError) -> i32 {
    match error {
        NodeError::BadPath => code::BAD_ARGUMENTS,
        NodeError::Missing => code::NO_NODE,
        NodeError::Forbidden => code::NO_AUTH,
        NodeError::BadVersion => code::BAD_VERSION,
        NodeError::Exists => code::NODE_EXISTS,
        NodeError::HasChildren => code::NOT_EMPTY,
        NodeError::ParentEphemeral => code::EPHEMERAL_PARENT,
    }
}
