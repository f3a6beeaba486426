//! Answers read requests. Each answer comes from a single version of the replicated state.

use ringfence_core::{
    SessionId, State,
    levels::LEVEL_NEWEST,
    limits,
    tree::{self, Children, Descendants, Identity, Node, NodeView, path_of, permission},
};
use ringfence_service::authorization::{Guarded, Need};
use ringfence_zookeeper_wire::{OpResult, Request, Response, Stat, code};

use crate::{
    acl,
    limits::{MULTI_READ_BYTES_MAX, NODES_MANY},
    quotas,
};

/// A request's response, or its error code.
pub type Answer = Result<Response, i32>;

/// Wraps a read request, so that the service can check it against the caller's roles.
pub struct Read<'a>(pub &'a Request);

impl Guarded for Read<'_> {
    /// Returns the required permissions. The match has no wildcard, so that a new operation doesn't
    /// compile without a rule.
    fn needs(&self) -> Vec<Need> {
        let node = |path: &str| Node(path.as_bytes()).needs();
        let children = |path: &str| Children(path.as_bytes()).needs();
        match self.0 {
            Request::GetData { path, .. } => {
                node(path).into_iter().chain(quotas::measured_by(path).into_iter().flat_map(children)).collect()
            }
            Request::Exists { path, .. } | Request::GetAcl { path } | Request::AddWatch { path, .. } => node(path),
            Request::GetChildren { path, .. }
            | Request::GetChildren2 { path, .. }
            | Request::GetAllChildrenNumber { path } => children(path),
            Request::MultiRead(parts) => parts.iter().flat_map(|part| Read(part).needs()).chain([Need::Role]).collect(),
            Request::SetWatches(set) => {
                let nodes = [&set.data, &set.exist, &set.persistent, &set.recursive].into_iter().flatten();
                let below = set.child.iter().flat_map(|path| children(path));
                nodes.flat_map(|path| node(path)).chain(below).chain([Need::Role]).collect()
            }
            // These requests reveal only the cluster's revision, and the caller's own watches and
            // nodes.
            Request::Sync { .. }
            | Request::CheckWatches { .. }
            | Request::RemoveWatches { .. }
            | Request::GetEphemerals { .. } => vec![Need::Role],
            // These concern only the connection.
            Request::Ping | Request::Auth { .. } | Request::Sasl { .. } | Request::WhoAmI | Request::Unknown { .. } => {
                Vec::new()
            }
            // Writes don't take this path. The service checks permissions when it gets a write's
            // command.
            Request::Create(_)
            | Request::Delete { .. }
            | Request::SetData { .. }
            | Request::SetAcl { .. }
            | Request::Check { .. }
            | Request::Multi(_)
            | Request::CloseSession => vec![Need::Admin],
        }
    }
}

/// Returns the length in bytes of the longest path in a read.
pub fn path_bytes(request: &Request) -> usize {
    match request {
        Request::Exists { path, .. }
        | Request::GetData { path, .. }
        | Request::GetAcl { path }
        | Request::GetChildren { path, .. }
        | Request::GetChildren2 { path, .. }
        | Request::GetAllChildrenNumber { path } => path.len(),
        Request::MultiRead(parts) => parts.iter().map(path_bytes).max().unwrap_or(0),
        _ => 0,
    }
}

/// The maximum path length at the newest feature level. No node can have a longer path.
pub const PATH_BYTES_MAX: usize = limits::at(LEVEL_NEWEST).path_bytes_max;

/// The replicated state, restricted to what one connection may see.
#[derive(Clone, Copy)]
pub struct View<'a> {
    pub state: &'a State,
    pub ids: &'a [Identity],
    /// The connection's session. `None` for a read-only connection, whose session password hasn't
    /// been verified.
    pub session: Option<SessionId>,
}

impl View<'_> {
    /// Answers any request but a write. If the request sets or removes watches, the caller must
    /// already have done that.
    pub fn answer(self, request: &Request) -> Answer {
        Ok(match request {
            Request::Exists { path, .. } => Response::Stat(stat(&self.readable(path)?.stat)),
            Request::GetData { path, .. } => {
                let mut node = self.readable(path)?;
                if let Some(subtree) = quotas::measured_by(path) {
                    let usage = quotas::Usage::of(self.state, subtree.as_bytes()).to_string();
                    (node.stat.data_bytes, node.data) = (usage.len() as u64, Some(usage.into()));
                }
                Response::Data(node.data, stat(&node.stat))
            }
            Request::GetAcl { path } => {
                let node = self.permitted(path.as_bytes(), permission::READ | permission::ADMIN)?;
                Response::Acl(acl::to_wire(&node.acl, self.ids), stat(&node.stat))
            }
            Request::GetChildren { path, .. } => self.readable(path).map(|_| Response::Children(self.names(path)))?,
            Request::GetChildren2 { path, .. } => {
                self.readable(path).map(|node| Response::Children2(self.names(path), stat(&node.stat)))?
            }
            Request::GetAllChildrenNumber { path } => {
                self.readable(path)?;
                let count = self.state.read(&Descendants(path.as_bytes())).unwrap_or_default();
                Response::Number(count.try_into().unwrap_or(i32::MAX))
            }
            Request::GetEphemerals { prefix } => {
                let session = self.state.session_ref(self.session.ok_or(code::READ_ONLY)?);
                let paths = session.ok_or(code::SESSION_EXPIRED)?.keys().filter_map(|key| path_of(key));
                Response::Children(paths.filter(|path| path.starts_with(prefix.as_bytes())).map(text).collect())
            }
            Request::MultiRead(parts) => Response::Multi(self.answer_parts(parts)),
            Request::Sync { path } => Response::Path(path.clone()),
            Request::WhoAmI => Response::Ids(acl::who_am_i(self.ids)),
            Request::AddWatch { .. } => Response::Number(code::OK),
            Request::SetWatches(_) | Request::CheckWatches { .. } | Request::RemoveWatches { .. } => Response::Empty,
            _ => return Err(code::UNIMPLEMENTED),
        })
    }

    fn answer_parts(self, parts: &[Request]) -> Vec<OpResult> {
        let mut bytes = 0;
        let answer = |part: &Request| {
            if bytes > MULTI_READ_BYTES_MAX {
                return Err(code::SYSTEM);
            }
            let response = self.answer(part)?;
            bytes += match (&response, part) {
                // Reading a quota's stats node counts as a fixed share of the byte limit. The node
                // has little data, but computing that data visits a whole subtree.
                (_, Request::GetData { path, .. }) if quotas::measured_by(path).is_some() => MULTI_READ_BYTES_MAX / 64,
                (Response::Data(Some(data), _), _) => data.len(),
                (Response::Children(names), _) => names.iter().map(|name| size_of::<String>() + name.len()).sum(),
                _ => 0,
            };
            Ok((part.op(), response))
        };
        parts.iter().map(answer).collect()
    }

    /// Estimates how many nodes must be visited to answer the request.
    pub fn cost(self, request: &Request) -> u64 {
        match request {
            Request::GetChildren { path, .. } | Request::GetChildren2 { path, .. } => {
                1 + self.readable(path).map_or(0, |node| node.stat.children)
            }
            Request::GetData { path, .. } if quotas::measured_by(path).is_some() => NODES_MANY,
            Request::GetAllChildrenNumber { .. } => NODES_MANY,
            Request::GetEphemerals { .. } => {
                self.session.and_then(|id| self.state.session_ref(id)).map_or(1, |session| session.key_count() as u64)
            }
            Request::MultiRead(parts) => parts.iter().take(NODES_MANY as usize).map(|part| self.cost(part)).sum(),
            _ => 1,
        }
    }

    /// Returns the node at `path`, if the node's ACL gives this connection the read permission.
    pub fn readable(self, path: impl AsRef<[u8]>) -> Result<NodeView, i32> {
        self.permitted(path.as_ref(), permission::READ)
    }

    fn permitted(self, path: &[u8], any_of: u32) -> Result<NodeView, i32> {
        if path.len() > PATH_BYTES_MAX {
            return Err(code::BAD_ARGUMENTS);
        }
        let node = self.state.read(&Node(path)).ok().flatten().ok_or(code::NO_NODE)?;
        if node.acl.allows(self.ids, any_of) { Ok(node) } else { Err(code::NO_AUTH) }
    }

    fn names(self, path: &str) -> Vec<String> {
        self.state.read(&Children(path.as_bytes())).unwrap_or_default().iter().map(text).collect()
    }
}

/// Converts a path or a name, which the core has checked to be UTF-8.
pub fn text(bytes: &[u8]) -> String {
    str::from_utf8(bytes).unwrap_or_default().to_owned()
}

/// Converts a node's `Stat`. The 32-bit counters wrap around, as in ZooKeeper.
pub fn stat(stat: &tree::Stat) -> Stat {
    Stat {
        czxid: stat.create_revision.cast_signed(),
        mzxid: stat.mod_revision.cast_signed(),
        ctime: stat.created_wall_ms.cast_signed(),
        mtime: stat.modified_wall_ms.cast_signed(),
        version: stat.version.cast_signed(),
        cversion: stat.creates.wrapping_mul(2).wrapping_sub(stat.children) as i32,
        aversion: stat.acl_version.cast_signed(),
        owner: stat.session.map_or(0, |id| id.0.cast_signed()),
        data_length: stat.data_bytes as i32,
        children: stat.children as i32,
        pzxid: stat.children_revision.cast_signed(),
    }
}
