//! Queries about nodes. These queries don't check ACLs, so the caller must check them with
//! [`super::Acl::allows`].

use bytes::Bytes;

use super::acl::{Acl, permission::READ};
use super::command::{Lifetime, Stat};
use super::path::{ROOT_KEY, key_of};
use super::records::{Counted, NodeRecord};
use crate::keyspace::PackedVersion;
use crate::keyspace::span::below;
use crate::refusal::Refusal;
use crate::state::{Query, State};

/// The name of a deeper node never counts as public, so that ending a session stays cheap.
const PUBLIC_DEPTH_MAX: usize = 32;

/// Reads the node at this path. Answer: `Option<NodeView>`.
#[derive(Clone, Copy, Debug)]
pub struct Node<'a>(pub &'a [u8]);

/// A node, as readers see it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeView {
    /// The node's data; `None` is ZooKeeper's null, which differs from empty data.
    pub data: Option<Bytes>,
    /// The node's counters and times.
    pub stat: Stat,
    /// The node's ACL.
    pub acl: Acl,
    /// When the node is deleted automatically.
    pub lifetime: Lifetime,
}

impl Query for Node<'_> {
    type Answer = Option<NodeView>;

    fn answer(&self, state: &State) -> Result<Option<NodeView>, Refusal> {
        Ok(self.0.starts_with(b"/").then(|| state.node(&key_of(self.0))).flatten())
    }
}

impl State {
    /// Whether the ACLs of all nodes above this key let anyone list their children.
    pub fn is_name_public(&self, key: &[u8]) -> bool {
        let ancestors = (0..key.len()).filter(|end| key[*end] == b'/').map(|end| &key[..end]);
        let is_open = |ancestor| self.nodes.get(ancestor).is_none_or(|node| node.record.acl.allows(&[], READ));
        ancestors.enumerate().all(|(depth, ancestor)| depth < PUBLIC_DEPTH_MAX && is_open(ancestor))
    }

    /// Assembles a node from its key and its record.
    pub(crate) fn node(&self, key: &[u8]) -> Option<NodeView> {
        let is_root = key == ROOT_KEY;
        let stored = self.keyspace.get(key);
        if !self.nodes.is_founded() || (stored.is_none() && !is_root) {
            return None;
        }
        let stored = stored.map(PackedVersion::unpack).unwrap_or_default();
        let implied = || Counted { record: NodeRecord::implied(&stored), children: 0 };
        let Counted { record, children } = self.nodes.get(key).cloned().unwrap_or_else(implied);
        let stat = Stat {
            create_revision: if is_root { 0 } else { stored.create_revision },
            mod_revision: stored.mod_revision,
            children_revision: record.children_revision,
            created_wall_ms: record.created_wall_ms,
            modified_wall_ms: if record.imported_wall_ms == 0 { stored.wall_ms } else { record.imported_wall_ms },
            version: (stored.version.saturating_sub(1) as u32).wrapping_add(record.version_ahead),
            acl_version: record.acl_version,
            creates: record.creates,
            children,
            data_bytes: stored.value.len() as u64,
            session: stored.session,
        };
        let data = (!record.is_null).then_some(stored.value);
        Some(NodeView { data, stat, acl: record.acl, lifetime: record.lifetime })
    }
}

/// Lists the children of the node at this path, which must exist. The cost grows with the number of
/// direct children, and not with the number of deeper descendants. Answer: [`Names`].
#[derive(Clone, Copy, Debug)]
pub struct Children<'a>(pub &'a [u8]);

/// The names of a node's children. The list shares its memory with the state.
#[derive(Clone, Debug, Default)]
pub struct Names {
    keys: Vec<PackedVersion>,
    prefix_bytes: usize,
}

impl Names {
    /// Returns the names in ascending order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &[u8]> {
        self.keys.iter().map(|version| &version.key()[self.prefix_bytes..])
    }
}

impl Query for Children<'_> {
    type Answer = Names;

    fn answer(&self, state: &State) -> Result<Names, Refusal> {
        let mut rest = below(&key_of(self.0));
        let (mut keys, prefix_bytes) = (Vec::new(), rest.start.len());
        let mut found = state.keyspace.scan(&rest);
        while let Some(version) = found.next() {
            match version.key()[prefix_bytes..].iter().position(|&byte| byte == b'/') {
                None => keys.push(version.clone()),
                Some(slash) => {
                    // "0" follows "/" in byte order, so this skips the child's subtree.
                    rest.start = [&version.key()[..prefix_bytes + slash], b"0"].concat().into();
                    found = state.keyspace.scan(&rest);
                }
            }
        }
        Ok(Names { keys, prefix_bytes })
    }
}

/// Counts all nodes below this path. The query visits each of those nodes, unless the path is the
/// root.
#[derive(Clone, Copy, Debug)]
pub struct Descendants<'a>(pub &'a [u8]);

impl Query for Descendants<'_> {
    type Answer = u64;

    fn answer(&self, state: &State) -> Result<u64, Refusal> {
        Ok(match self.0 {
            b"/" => state.nodes.descendants,
            path => state.keyspace.scan(&below(&key_of(path))).count() as u64,
        })
    }
}

/// Counts all nodes, including the root; 0 until the root has been created.
#[derive(Clone, Copy, Debug)]
pub struct NodeCount;

impl Query for NodeCount {
    type Answer = u64;

    fn answer(&self, state: &State) -> Result<u64, Refusal> {
        Ok(state.nodes.descendants + u64::from(state.nodes.is_founded()))
    }
}
