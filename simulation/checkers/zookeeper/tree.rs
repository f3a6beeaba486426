//! Derives from the log which nodes exist at each revision, and which watch events each change
//! triggers.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    checkers::facts::Facts,
    history::{
        History,
        zookeeper::{Change, EventKind, Message, Request, Stat, parent},
    },
};

#[derive(Clone, Copy)]
pub(super) struct Node<'a> {
    pub data: &'a str,
    pub czxid: u64,
    pub mzxid: u64,
    /// The number of times that the node's data was set.
    version: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Event<'a> {
    pub revision: u64,
    /// Distinguishes otherwise identical events within one revision.
    pub index: usize,
    pub kind: EventKind,
    pub path: &'a str,
}

#[derive(Default)]
pub(super) struct Tree<'a> {
    /// The versions of each path, by revision. `None` is a deletion.
    versions: BTreeMap<&'a str, BTreeMap<u64, Option<Node<'a>>>>,
    /// The revisions that wrote each value.
    written: BTreeMap<&'a str, Vec<u64>>,
    events: Vec<Event<'a>>,
    /// The leader's wall clock at each revision that wrote a key, in milliseconds.
    wall_ms: BTreeMap<u64, u64>,
    /// The session that requested each ephemeral node, indexed by the node's data.
    owners: BTreeMap<&'a str, u64>,
}

impl<'a> Tree<'a> {
    pub fn of(facts: &Facts<'a>) -> Self {
        let stored = facts.history.entries.values().flat_map(|entry| &entry.versions);
        let wall_ms = stored.clone().map(|version| (version.mod_revision, version.wall_ms)).collect();
        let created = stored.filter(|version| version.create_revision == version.mod_revision);
        let created: BTreeSet<_> = created.map(|version| (version.mod_revision, &version.key[..])).collect();
        let mut tree = Self { wall_ms, owners: owners(facts.history), ..Self::default() };
        for (_, version) in &facts.versions {
            let Some(path) = version.key.strip_prefix("zk") else { continue };
            let is_new = created.contains(&(version.revision, version.key.as_bytes()));
            tree.add(version.revision, path, version.value.as_deref(), is_new);
        }
        tree
    }

    fn add(&mut self, revision: u64, path: &'a str, data: Option<&'a str>, is_new: bool) {
        use EventKind::{Changed, Children, Created, Deleted};
        let (czxid, version, kinds): (u64, u64, &[EventKind]) = match (self.node(path, revision), data) {
            (_, None) => (0, 0, &[Deleted, Children]),
            (None, _) => (revision, 0, &[Created, Children]),
            (Some(_), _) if is_new => (revision, 0, &[Deleted, Children, Created, Children]),
            (Some(before), _) => (before.czxid, before.version + 1, &[Changed]),
        };
        for &kind in kinds {
            let path = if kind == Children { parent(path) } else { path };
            self.events.push(Event { revision, kind, path, index: self.events.len() });
        }
        let node = data.map(|data| Node { data, czxid, mzxid: revision, version });
        self.versions.entry(path).or_default().insert(revision, node);
        if let Some(data) = data {
            self.written.entry(data).or_default().push(revision);
        }
    }

    pub fn node(&self, path: &str, revision: u64) -> Option<Node<'a>> {
        *self.versions.get(path)?.range(..=revision).next_back()?.1
    }

    /// Computes the stat that ZooKeeper would return for this node at a revision. Assumes that the
    /// node's ACL never changed, since the workload sets no ACLs.
    pub fn stat(&self, path: &str, node: Node<'a>, revision: u64) -> Stat {
        let Node { data, czxid, mzxid, version } = node;
        let of_children =
            self.events(czxid, revision).filter(|event| event.kind == EventKind::Children && event.path == path);
        let (cversion, pzxid) = of_children.fold((0, czxid), |(count, _), event| (count + 1, event.revision));
        let wall_ms = |revision| self.wall_ms.get(&revision).copied().unwrap_or_default();
        Stat {
            czxid,
            mzxid,
            pzxid,
            ctime: wall_ms(czxid),
            mtime: wall_ms(mzxid),
            version,
            cversion,
            aversion: 0,
            owner: self.owners.get(data).copied().unwrap_or_default(),
            data_length: data.len() as u64,
            children: self.children(path, revision).len() as u64,
        }
    }

    /// The sorted names of a node's children.
    pub fn children(&self, path: &str, revision: u64) -> Vec<String> {
        let children =
            self.versions.keys().filter(|child| parent(child) == path && self.node(child, revision).is_some());
        children.map(|child| child[path.len() + 1..].to_owned()).collect()
    }

    /// The events of the revisions after `after`, up to and including `until`.
    pub fn events(&self, after: u64, until: u64) -> impl Iterator<Item = Event<'a>> + '_ {
        let first = self.events.partition_point(|event| event.revision <= after);
        self.events[first..].iter().copied().take_while(move |event| event.revision <= until)
    }

    /// The revisions that wrote this data.
    pub fn revisions(&self, data: &str) -> &[u64] {
        self.written.get(data).map_or(&[], Vec::as_slice)
    }

    /// Returns the revision in which a request took effect. Works only for requests that write
    /// data, since the unique data identifies the write in the log.
    pub fn revision(&self, request: &Request) -> Option<u64> {
        request.changes().iter().filter_map(Change::data).find_map(|data| self.revisions(data).first().copied())
    }
}

/// Returns the session that requested each ephemeral node, indexed by the node's data. The workload
/// never changes an ephemeral node's data.
pub(super) fn owners(history: &History) -> BTreeMap<&str, u64> {
    let mut owners = BTreeMap::new();
    for connection in &history.zookeeper {
        for (_, message) in &connection.messages {
            let Message::Request { request, .. } = message else { continue };
            for change in request.changes() {
                if let Change::Create { data, is_queued: true, .. } = change {
                    owners.insert(data.as_str(), connection.session);
                }
            }
        }
    }
    owners
}
