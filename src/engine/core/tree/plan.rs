//! Runs the operations of a [`Tree`] command on an overlay over the state, so that a failure leaves
//! the state unchanged.
//!
//! Each operation makes its checks in the same order as ZooKeeper, because that order decides which
//! error a client gets.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::acl::{Acl, permission};
use super::command::{Action, Done, Failure, Imported, Lifetime, NodeError, Stat, Tree, TreeOp};
use super::path::{ROOT_KEY, before_last_slash, is_valid_path, key_of};
use super::query::NodeView;
use crate::ids::{Revision, SessionId};
use crate::keyspace::span::below;
use crate::limits;
use crate::state::State;

/// A node's state after the operations planned so far.
pub(super) struct Planned {
    pub key: Bytes,
    /// The node; `None` if it doesn't exist.
    pub node: Option<NodeView>,
    /// The index of the operation that writes the node's key, which orders the node's event within
    /// the revision. It is the last operation that creates or deletes the node, or, if there is
    /// none, the first operation that changes the node's data. `None` if the key isn't written.
    pub written_by: Option<usize>,
    /// Whether to restart the expiry timer of a container or TTL node.
    pub restarts_end: bool,
    /// The node's ACL before the command.
    pub acl_before: Acl,
    /// If the plan creates the node, the ACL that the parent has at that time.
    pub parent_acl: Acl,
}

/// The net effect of a command in which every operation succeeds.
pub(super) struct Plan {
    pub nodes: Vec<Planned>,
    pub results: Vec<Done>,
    /// The net change in the number of ephemeral nodes that the command's session owns.
    pub owned: isize,
    /// The total bytes of the ACLs that the operations checked or deleted. If this total exceeds
    /// its limit, planning has stopped early, and the command must be refused.
    pub acl_bytes: usize,
}

struct Overlay<'a> {
    state: &'a State,
    tree: &'a Tree,
    revision: Revision,
    wall_ms: u64,
    path_bytes_max: usize,
    /// Maps each key to its index in `plan.nodes`.
    places: BTreeMap<Bytes, usize>,
    plan: Plan,
}

impl Plan {
    pub fn of(state: &State, tree: &Tree, wall_ms: u64) -> Result<Self, Failure> {
        let count = tree.ops.len();
        let (nodes, results) = (Vec::with_capacity(count + 1), Vec::with_capacity(count));
        let plan = Self { nodes, results, owned: 0, acl_bytes: 0 };
        let limits::LevelLimits { path_bytes_max, tree_acl_bytes_max, .. } = limits::at(state.level);
        let revision = state.keyspace.revision + 1;
        let mut overlay = Overlay { state, tree, revision, wall_ms, path_bytes_max, places: BTreeMap::new(), plan };
        for (index, op) in tree.ops.iter().enumerate() {
            let done = overlay.run(op).map_err(|error| Failure { op: index, error })?;
            overlay.plan.results.push(done);
            if overlay.plan.acl_bytes > tree_acl_bytes_max {
                break;
            }
        }
        Ok(overlay.plan)
    }
}

fn require(holds: bool, error: NodeError) -> Result<(), NodeError> {
    if holds { Ok(()) } else { Err(error) }
}

fn require_version(actual: u32, expected: Option<u32>) -> Result<(), NodeError> {
    require(expected.is_none_or(|expected| expected == actual), NodeError::BadVersion)
}

impl Overlay<'_> {
    fn valid_key(&self, path: &[u8]) -> Result<Bytes, NodeError> {
        require(path.len() <= self.path_bytes_max && is_valid_path(path), NodeError::BadPath).map(|()| key_of(path))
    }

    fn run(&mut self, TreeOp { path, action }: &TreeOp) -> Result<Done, NodeError> {
        require(path.starts_with(b"/") && !path.contains(&0) && path.len() <= self.path_bytes_max, NodeError::BadPath)?;
        let mut done = Done::default();
        match action {
            Action::Found => self.found(path)?,
            Action::Create { data, acl, lifetime, sequential } => {
                done = self.create(path, data, acl, *lifetime, *sequential)?;
            }
            Action::Delete { version } => self.delete(path, *version)?,
            Action::SetData { data, version } => {
                let place = self.place(self.valid_key(path)?);
                let stat = &mut self.permitted(place, permission::WRITE)?.stat;
                require_version(stat.version, *version)?;
                stat.version = stat.version.wrapping_add(1);
                done.stat = self.write(place, data)?.stat;
            }
            Action::SetAcl { acl, version } => {
                let place = self.place(self.valid_key(path)?);
                let node = self.permitted(place, permission::ADMIN)?;
                require_version(node.stat.acl_version, *version)?;
                (node.acl, node.stat.acl_version) = (acl.clone(), node.stat.acl_version.wrapping_add(1));
                done.stat = node.stat;
            }
            Action::Check { version } => {
                let place = self.place(self.valid_key(path)?);
                require_version(self.permitted(place, permission::READ)?.stat.version, *version)?;
            }
            Action::Import(imported) => self.import(path, imported)?,
        }
        Ok(done)
    }

    fn found(&mut self, path: &[u8]) -> Result<(), NodeError> {
        require(path == b"/", NodeError::BadPath)?;
        let root = self.place(key_of(path));
        require(self.node(root).is_err(), NodeError::Exists)?;
        let keyspace = &self.state.keyspace;
        let is_free = keyspace.get(ROOT_KEY).is_none() && keyspace.scan(&below(ROOT_KEY)).next().is_none();
        require(is_free, NodeError::HasChildren)?;
        self.plan.nodes[root].node = Some(NodeView { data: Some(Bytes::new()), ..NodeView::default() });
        Ok(())
    }

    fn create(
        &mut self,
        path: &[u8],
        data: &Option<Bytes>,
        acl: &Acl,
        lifetime: Lifetime,
        sequential: bool,
    ) -> Result<Done, NodeError> {
        let parent = self.parent(path);
        let creates = self.permitted(parent, permission::CREATE)?.stat.creates;
        let key = match sequential {
            true => self.valid_key(&[path, format!("{creates:010}").as_bytes()].concat())?,
            false => self.valid_key(path)?,
        };
        self.node(parent)?.stat.creates = creates.saturating_add(1);
        let place = self.place(key.clone());
        self.insert(parent, place, self.tree.session.filter(|_| lifetime == Lifetime::Ephemeral))?;
        let node = self.write(place, data)?;
        (node.acl, node.lifetime) = (acl.clone(), lifetime);
        Ok(Done { path: key.slice(ROOT_KEY.len()..), stat: node.stat })
    }

    fn delete(&mut self, path: &[u8], version: Option<u32>) -> Result<(), NodeError> {
        require(path != b"/", NodeError::BadPath)?;
        let (parent, place) = (self.parent(path), self.place(key_of(path)));
        self.permitted(parent, permission::DELETE)?;
        let stat = self.node(place)?.stat;
        self.plan.acl_bytes += self.node(place)?.acl.bytes();
        require_version(stat.version, version)?;
        require(stat.children == 0, NodeError::HasChildren)?;
        self.plan.owned -= isize::from(stat.session.is_some() && stat.session == self.tree.session);
        self.set_child(parent, place, None)
    }

    fn import(&mut self, path: &[u8], imported: &Imported) -> Result<(), NodeError> {
        let place = self.place(self.valid_key(path)?);
        let is_new = self.node(place).is_err();
        if is_new {
            let parent = self.parent(path);
            self.insert(parent, place, None)?;
        }
        let node = self.node(place)?;
        require(node.stat.session.is_none(), NodeError::Exists)?;
        if is_new || node.data != imported.data || node.stat.version != imported.version {
            self.write(place, &imported.data)?;
        }
        self.plan.nodes[place].restarts_end = true;
        let Imported { version, acl_version, creates, created_wall_ms, modified_wall_ms, .. } = *imported;
        let node = self.node(place)?;
        node.stat = Stat { version, acl_version, creates, created_wall_ms, modified_wall_ms, ..node.stat };
        (node.acl, node.lifetime) = (imported.acl.clone(), imported.lifetime);
        Ok(())
    }

    /// Adds a node without data.
    fn insert(&mut self, parent: usize, place: usize, session: Option<SessionId>) -> Result<(), NodeError> {
        require(self.node(place).is_err(), NodeError::Exists)?;
        require(self.node(parent)?.stat.session.is_none(), NodeError::ParentEphemeral)?;
        self.plan.owned += isize::from(session.is_some());
        let (create_revision, children_revision, created_wall_ms) = (self.revision, self.revision, self.wall_ms);
        let stat = Stat { create_revision, children_revision, created_wall_ms, session, ..Stat::default() };
        self.set_child(parent, place, Some(NodeView { stat, ..NodeView::default() }))
    }

    fn set_child(&mut self, parent: usize, place: usize, child: Option<NodeView>) -> Result<(), NodeError> {
        let revision = self.revision;
        let NodeView { stat, acl, .. } = self.node(parent)?;
        let parent_acl = acl.clone();
        stat.children = if child.is_some() { stat.children + 1 } else { stat.children - 1 };
        stat.children_revision = revision;
        self.plan.nodes[parent].restarts_end = true;
        let planned = &mut self.plan.nodes[place];
        (planned.node, planned.written_by, planned.parent_acl) = (child, Some(self.plan.results.len()), parent_acl);
        Ok(())
    }

    fn write(&mut self, place: usize, data: &Option<Bytes>) -> Result<&mut NodeView, NodeError> {
        let planned = &mut self.plan.nodes[place];
        let node = planned.node.as_mut().ok_or(NodeError::Missing)?;
        planned.written_by.get_or_insert(self.plan.results.len());
        planned.restarts_end |= !matches!(node.lifetime, Lifetime::Container | Lifetime::ContainerMs(_));
        node.data.clone_from(data);
        node.stat.data_bytes = data.as_ref().map_or(0, |data| data.len() as u64);
        (node.stat.mod_revision, node.stat.modified_wall_ms) = (self.revision, self.wall_ms);
        Ok(node)
    }

    /// Returns a key's index in the plan. On the first call for a key, loads the key's node from
    /// the state.
    fn place(&mut self, key: Bytes) -> usize {
        *self.places.entry(key).or_insert_with_key(|key| {
            let node = self.state.node(key);
            let (key, acl_before) = (key.clone(), node.as_ref().map(|node| node.acl.clone()).unwrap_or_default());
            let parent_acl = Acl::default();
            self.plan.nodes.push(Planned { key, node, written_by: None, restarts_end: false, acl_before, parent_acl });
            self.plan.nodes.len() - 1
        })
    }

    /// Returns the index in the plan of the path's parent. The parent of the path `/` is taken to
    /// be the root, because a request for a sequential child of the root may give `/` as its
    /// prefix.
    fn parent(&mut self, path: &[u8]) -> usize {
        self.place(key_of(before_last_slash(path).unwrap_or_default()))
    }

    fn node(&mut self, place: usize) -> Result<&mut NodeView, NodeError> {
        self.plan.nodes[place].node.as_mut().ok_or(NodeError::Missing)
    }

    fn permitted(&mut self, place: usize, permission: u32) -> Result<&mut NodeView, NodeError> {
        let ids = &self.tree.ids;
        self.plan.acl_bytes += self.node(place)?.acl.bytes();
        let node = self.node(place)?;
        require(node.acl.allows(ids, permission), NodeError::Forbidden).map(|()| node)
    }
}
