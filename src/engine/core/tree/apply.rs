//! Applies a tree plan's net effect to the state. Also keeps the tree consistent when other
//! commands touch the keys of nodes.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::acl::{Acl, NodeChange};
use super::command::{Tree, TreeReply};
use super::path::{ROOT_KEY, before_last_slash};
use super::plan::{Plan, Planned};
use super::query::NodeView;
use super::records::{Counted, NodeRecord};
use crate::check::check_limit;
use crate::command::SessionKind;
use crate::ids::Revision;
use crate::keyspace::{KeyWrite, PackedVersion, name as readable};
use crate::limits::{self, SESSION_KEYS_MAX};
use crate::outcome::Reply;
use crate::refusal::Refusal;
use crate::state::State;
use crate::step::Step;

/// Tags that identify each kind of effect in the running hash.
mod tag {
    pub const NODE: u8 = 70;
    pub const CHILD_DELETED: u8 = 71;
}

impl Step<'_> {
    pub fn tree(&mut self, tree: &Tree) -> Result<Reply, Refusal> {
        let session = tree.session.map(|id| self.state.sessions.alive(id, self.state.clock_ms)).transpose()?;
        let results = match Plan::of(self.state, tree, self.wall_ms) {
            Ok(Plan { nodes, results, owned, acl_bytes }) => {
                let limits = limits::at(self.state.level);
                check_limit("bytes of ACLs to check", acl_bytes, limits.tree_acl_bytes_max)?;
                let is_attached = session.is_some_and(|session| session.kind == SessionKind::Attached);
                let keys = session.map_or(0, |session| session.keys.len()).saturating_add_signed(owned);
                check_limit("session keys", keys, if is_attached { limits.ephemerals_max } else { SESSION_KEYS_MAX })?;
                self.write_nodes(nodes);
                Ok(results)
            }
            Err(failure) => Err(failure),
        };
        Ok(Reply::Tree(TreeReply { revision: self.state.keyspace.revision, results }))
    }

    fn write_nodes(&mut self, mut nodes: Vec<Planned>) {
        nodes.sort_by_key(|planned| planned.written_by);
        let mut draft = self.draft();
        let revision = draft.revision;
        for Planned { key, node, .. } in nodes.iter().filter(|planned| planned.written_by.is_some()) {
            let Some(NodeView { data, stat, .. }) = node else {
                self.delete(&mut draft, key);
                continue;
            };
            let (value, anew) = (data.as_deref().unwrap_or_default(), stat.create_revision == revision);
            self.put(&mut draft, &KeyWrite { key, value, session: stat.session, claim: false, anew });
        }
        self.commit(draft);
        // Create a revision even if no key changed, for example if only an ACL changed. Without a
        // revision, a client couldn't tell whether a member has applied the client's write.
        self.advance_revision(revision);
        // Write the nodes' records last, because deleting a node changes its parent's record.
        for Planned { key, node, written_by, restarts_end, acl_before, parent_acl } in nodes {
            let Some(node) = node else { continue };
            if written_by.is_some() || node.acl != acl_before {
                self.note_acls(revision, &key, acl_before, node.acl.clone(), parent_acl);
            }
            self.write_record(&key, node, restarts_end);
        }
    }

    fn note_acls(&mut self, revision: Revision, key: &[u8], before: Acl, after: Acl, parent: Acl) {
        if !(before.is_open() && after.is_open() && parent.is_open()) {
            self.outcome.nodes.push(NodeChange { revision, key: Bytes::copy_from_slice(key), before, after, parent });
        }
    }

    fn write_record(&mut self, key: &[u8], NodeView { data, stat, acl, lifetime }: NodeView, restarts_end: bool) {
        let stored = self.state.keyspace.get(key).map(PackedVersion::fields).unwrap_or_default();
        let record = NodeRecord {
            creates: stat.creates,
            children_revision: stat.children_revision,
            created_wall_ms: stat.created_wall_ms,
            imported_wall_ms: if stat.modified_wall_ms == stored.wall_ms { 0 } else { stat.modified_wall_ms },
            version_ahead: stat.version.wrapping_sub(stored.version.saturating_sub(1) as u32),
            acl_version: stat.acl_version,
            acl,
            lifetime,
            is_null: data.is_none(),
        };
        let is_implied = stat.children == 0 && key != ROOT_KEY && record == NodeRecord::implied(&stored);
        let counted = Counted { record, children: stat.children };
        if restarts_end {
            self.set_end(key, counted.ends_after_ms());
        }
        if self.state.nodes.get(key) != (!is_implied).then_some(&counted) {
            self.digest.tag(tag::NODE).bytes(key).number(counted.children).node(&counted.record);
            if is_implied { drop(self.state.nodes.remove(key)) } else { self.state.nodes.set(key, counted) }
        }
    }

    /// Updates the node records after a node's key was deleted. Deleting the root's key only clears
    /// the root's data.
    pub fn node_deleted(&mut self, key: &[u8], revision: Revision) {
        let Some(parent) = before_last_slash(key) else {
            let acl = self.state.nodes.get(key).map(|root| root.record.acl.clone()).unwrap_or_default();
            return self.note_acls(revision, key, acl.clone(), acl, Acl::default());
        };
        let before = self.state.nodes.remove(key);
        let Some(counted) = self.state.nodes.child_deleted(parent, revision) else {
            return self.note_acls(revision, key, before, Acl::default(), Vec::new().into());
        };
        self.digest.tag(tag::CHILD_DELETED).number(counted.children);
        let (after_ms, parent_acl) = (counted.ends_after_ms(), counted.record.acl.clone());
        self.set_end(parent, after_ms);
        self.note_acls(revision, key, before, Acl::default(), parent_acl);
    }
}

impl State {
    /// Refuses to put a key, create a claim or set an expiry time if the key is reserved for a
    /// node.
    #[inline]
    pub(crate) fn refuse_node(&self, key: &[u8]) -> Result<(), Refusal> {
        if self.nodes.reserves(key) { Err(reserved(key)) } else { Ok(()) }
    }

    /// Refuses to delete these keys if one of them is a node with a child that isn't deleted too.
    /// The keys must be distinct.
    pub(crate) fn refuse_orphans<'a>(&self, deleted: impl Iterator<Item = &'a Bytes> + Clone) -> Result<(), Refusal> {
        let mut nodes = deleted.filter(|key| self.nodes.reserves(key));
        let mut leaving = BTreeMap::<&[u8], u64>::new();
        for parent in nodes.clone().filter_map(|key| before_last_slash(key)) {
            *leaving.entry(parent).or_default() += 1;
        }
        let keeps_child = |key: &&Bytes| {
            self.nodes.get(key).is_some_and(|node| node.children > leaving.get(&key[..]).copied().unwrap_or(0))
        };
        let Some(key) = nodes.find(keeps_child).map(|key| readable(key)) else { return Ok(()) };
        Err(Refusal::InvalidRange(format!(
            "{key} is a ZooKeeper node with children: delete the keys below {key}/ first"
        )))
    }
}

#[cold]
fn reserved(key: &[u8]) -> Refusal {
    Refusal::InvalidKey(format!("{} is in ZooKeeper's tree, which only ZooKeeper clients write", readable(key)))
}
