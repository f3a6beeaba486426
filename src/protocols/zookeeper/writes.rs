//! Translates ZooKeeper's writes into the core's commands, and the core's replies into ZooKeeper's
//! responses.

use std::cmp::Ordering;

use bytes::Bytes;
use ringfence_core::{
    Reply, Revision, SessionId,
    levels::LEVEL_LARGE_TREE,
    limits::{self, CONTAINER_END_MS, LevelLimits},
    tree::{Acl, AclEntry, Action, Done, Failure, Identity, Lifetime, NodeError, Tree, TreeOp, TreeReply, permission},
};
use ringfence_service::ServiceError;
use ringfence_zookeeper_wire::{Create, Request, Response, code, flags, op};

use crate::{
    acl, quotas,
    reads::{Answer, stat, text},
    refusals::{Limit, Refused},
};

/// ZooKeeper's longest TTL, about 35 years.
const TTL_MS_MAX: i64 = (1 << 40) - 1;
/// The number of digits at the end of a sequential node's name.
const SEQUENCE_DIGITS: usize = 10;
const CONFIG: &str = "/zookeeper/config";
const SYSTEM_PATHS: [&str; 3] = ["/zookeeper", CONFIG, quotas::ROOT];

/// Returns the nodes that always exist. Clients can't write `config`, since Curator would read its
/// data as the list of servers.
pub fn system_nodes() -> [(&'static str, Acl); 3] {
    let read_only = || vec![AclEntry { permissions: permission::READ, identity: Identity::Anyone }].into();
    SYSTEM_PATHS.map(|path| (path, if path == CONFIG { read_only() } else { Acl::default() }))
}

/// Whether a request is a write, which must go through the Raft log.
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

/// The details of a write that are kept in order to translate its reply later.
pub struct Form {
    ops: Ops,
    stop: Option<Stop>,
}

enum Ops {
    Single(i32),
    Multi(Vec<i32>),
}

/// An operation that this member refuses without asking the state machine.
///
/// The request may also fail a check of roles, ACLs or versions, and that error must take
/// precedence. So the member proposes the command anyway, and appends an operation that always
/// fails. If the appended operation is the first to fail, the client gets this refusal's code.
#[derive(Clone, Copy)]
struct Stop {
    /// The index of the operation that always fails.
    at: usize,
    /// The index of the refused operation.
    refused: usize,
    code: i32,
}

/// Translates the writes of a connection.
pub struct Writer<'a> {
    pub session: SessionId,
    ids: &'a [Identity],
    limits: LevelLimits,
    container: Lifetime,
    /// The limits that writes have exceeded, collected so that they can be logged.
    pub exceeded: Vec<Limit>,
}

impl<'a> Writer<'a> {
    pub fn new(session: SessionId, ids: &'a [Identity], container_ms: u64) -> Self {
        let is_default = container_ms == CONTAINER_END_MS;
        let container = if is_default { Lifetime::Container } else { Lifetime::ContainerMs(container_ms) };
        Self { session, ids, limits: limits::at(LEVEL_LARGE_TREE), container, exceeded: Vec::new() }
    }

    /// Translates a write into a tree command, or refuses it with an error code. `over_quota` has
    /// the index of an operation that would exceed a hard quota.
    pub fn translate(&mut self, write: Request, over_quota: Option<(usize, Limit)>) -> Result<(Tree, Form), i32> {
        let (kinds, parts) = match write {
            Request::Multi(parts) => (Ops::Multi(parts.iter().map(Request::op).collect()), parts),
            single => (Ops::Single(single.op()), vec![single]),
        };
        if parts.len() > self.limits.tree_ops_max {
            return Err(self.refuse(Limit::Operations(self.limits.tree_ops_max).into()));
        }
        let (mut ops, mut stop, mut acl_bytes) = (Vec::with_capacity(parts.len()), None, 0);
        for (index, part) in parts.into_iter().enumerate() {
            let refused = match self.operation(part) {
                Ok(op) => {
                    acl_bytes += op.action.acl().map_or(0, Acl::bytes);
                    ops.push(op);
                    over_quota.as_ref().filter(|(at, _)| *at == index).map(|(_, limit)| limit.clone().into())
                }
                Err(refused) if matches!(kinds, Ops::Single(_)) => return Err(self.refuse(refused)),
                Err(refused) => Some(refused),
            };
            // Limit the ACLs' total size: each `auth` entry expands to all of the client's
            // identities, so a short request could take much memory.
            if acl_bytes > self.limits.tree_bytes_max {
                return Err(self.refuse(Limit::AclBytesOfMulti(self.limits.tree_bytes_max).into()));
            }
            if let Some(refused) = refused {
                stop = Some(Stop { at: ops.len(), refused: index, code: self.refuse(refused) });
                ops.push(TreeOp { path: Bytes::new(), action: Action::Check { version: None } });
                break;
            }
        }
        Ok((Tree { session: Some(self.session), ids: self.ids.to_vec(), ops }, Form { ops: kinds, stop }))
    }

    fn refuse(&mut self, refused: Refused) -> i32 {
        let code = refused.code();
        if let Refused::Over(limit) = refused {
            self.exceeded.push(limit);
        }
        code
    }

    fn operation(&self, request: Request) -> Result<TreeOp, Refused> {
        let expected = |version: i32| (version != -1).then_some(version.cast_unsigned());
        let (path, action) = match request {
            Request::Create(create) => {
                let (lifetime, sequential) = mode(&create)?;
                let lifetime = if lifetime == Lifetime::Container { self.container } else { lifetime };
                let Create { path, data, acl, .. } = create;
                if !path.contains('/') || path.contains('\0') {
                    return Err(code::BAD_ARGUMENTS.into());
                }
                (path, Action::Create { data, acl: acl::from_wire(&acl, self.ids)?, lifetime, sequential })
            }
            Request::Delete { path, .. } if SYSTEM_PATHS.contains(&&*path) => return Err(code::BAD_ARGUMENTS.into()),
            Request::Delete { path, version } => (path, Action::Delete { version: expected(version) }),
            Request::SetData { path, data, version } => (path, Action::SetData { data, version: expected(version) }),
            Request::SetAcl { path, acl, version } => {
                (path, Action::SetAcl { acl: acl::from_wire(&acl, self.ids)?, version: expected(version) })
            }
            Request::Check { path, version } => (path, Action::Check { version: expected(version) }),
            _ => return Err(code::UNIMPLEMENTED.into()),
        };
        let digits = if matches!(action, Action::Create { sequential: true, .. }) { SEQUENCE_DIGITS } else { 0 };
        if path.len() + digits > self.limits.path_bytes_max {
            return Err(Limit::PathBytes(self.limits.path_bytes_max).into());
        }
        Ok(TreeOp { path: path.into(), action })
    }
}

/// Returns a new node's lifetime, and whether it is sequential.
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
    /// The form of a write that isn't a multi.
    pub fn single(op: i32) -> Self {
        Self { ops: Ops::Single(op), stop: None }
    }

    /// Translates the service's reply into ZooKeeper's answer. Also returns the revision at which
    /// the write succeeded or failed, or 0 if the reply has no revision.
    pub fn answer(&self, reply: Result<Reply, ServiceError>) -> (Revision, Answer) {
        let TreeReply { revision, results } = match reply {
            Ok(Reply::Tree(reply)) => reply,
            Ok(_) => return (0, Ok(Response::Empty)),
            Err(ServiceError::Forbidden { .. } | ServiceError::Closed(_) | ServiceError::Unidentified(_)) => {
                return (0, Err(code::NO_AUTH));
            }
            // Use the generic system error: Java clients throw on codes that they don't know, such
            // as the code for exceeded quotas.
            Err(_) => return (0, Err(code::SYSTEM)),
        };
        let results = results.map_err(|Failure { op, error }| match self.stop {
            Some(Stop { at, refused, code }) if at == op => (refused, code),
            _ => (op, code_of(error)),
        });
        let answer = match (&self.ops, results) {
            (Ops::Single(op), Ok(done)) => done.first().map(|done| response(*op, done).1).ok_or(code::SYSTEM),
            (Ops::Single(_), Err((_, cause))) => Err(cause),
            (Ops::Multi(ops), Ok(done)) => {
                Ok(Response::Multi(ops.iter().zip(&done).map(|(op, done)| Ok(response(*op, done))).collect()))
            }
            (Ops::Multi(ops), Err((failed, cause))) => {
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

/// Returns an operation's response, and the opcode to send before that response in a multi's reply.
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
