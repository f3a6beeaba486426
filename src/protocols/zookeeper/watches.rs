//! The table of this member's clients and their watches, and the observer that fires the watches.
//!
//! Handling a change to a node takes a few lookups, no matter how deep the node's path is. Only the
//! clients that get an event are visited.

#[cfg(madsim)]
#[path = "mistakes.rs"]
mod mistakes;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use parking_lot::Mutex;
use ringfence_core::{
    Command, Entry, Event, EventKind, Outcome, Revision, SessionId, State,
    tree::{Acl, NodeChange, parent_of, path_of},
};
use ringfence_replica::Observer;
use ringfence_service::{
    OpenWatch, Service,
    metrics::{ZOOKEEPER_CONNECTIONS, ZOOKEEPER_WATCHES},
    quotas::WatchPlace,
};
use ringfence_zookeeper_wire::{code, event};

use crate::{
    ancestors::{Ancestors, PathMap},
    client::{Client, Closed, Notice},
    limits::{WATCH_BYTES, WATCH_BYTES_EACH, WATCH_BYTES_SHARED},
    refusals::{Limit, Refused},
    traffic::Traffic,
};

/// The kinds of watches. `Data` and `Children` watches fire only once.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Data,
    Children,
    Persistent,
    Recursive,
}

impl Kind {
    pub const ALL: [Self; 4] = [Self::Data, Self::Children, Self::Persistent, Self::Recursive];
}

/// One map for each [`Kind`] of watch. Each map is keyed by path.
type ByPath<T> = [PathMap<T>; Kind::ALL.len()];

/// The connections that watch a path.
type Connections = BTreeSet<u64>;

struct Watcher {
    client: Arc<Client>,
    watches: ByPath<(WatchPlace, OpenWatch)>,
    bytes: usize,
    /// The number of the last event sent to this client. This number keeps the client from getting
    /// an event twice when several of its watches match.
    last_event: u64,
}

/// The clients and their watches. A client is identified by its connection's id.
#[derive(Default)]
pub struct Table {
    watchers: BTreeMap<u64, Watcher>,
    sessions: BTreeMap<SessionId, Arc<Client>>,
    paths: ByPath<Connections>,
    /// The number of all clients' watches.
    pub count: usize,
    bytes: usize,
    events: u64,
    /// The traffic of the connections that have closed.
    past: Traffic,
}

impl Table {
    pub fn join(&mut self, client: Arc<Client>) {
        if !client.read_only {
            self.sessions.insert(client.session, client.clone());
        }
        self.watchers
            .insert(client.connection, Watcher { client, watches: ByPath::default(), bytes: 0, last_event: 0 });
        ZOOKEEPER_CONNECTIONS.add_one();
    }

    fn leave(&mut self, client: &Client) -> Option<Watcher> {
        let watcher = self.watchers.remove(&client.connection)?;
        if self.sessions.get(&client.session).is_some_and(|known| known.connection == client.connection) {
            self.sessions.remove(&client.session);
        }
        self.past.add(&client.traffic.lock());
        self.past.queued = 0;
        ZOOKEEPER_CONNECTIONS.take_one();
        Some(watcher)
    }

    /// Sets a watch, and counts it against the limit of the user that `service` acts for. Fails if
    /// a limit on watches is reached.
    pub fn add(&mut self, connection: u64, kind: Kind, path: &[u8], service: &Service) -> Result<(), Refused> {
        let watcher = self.watchers.get_mut(&connection).ok_or(code::SYSTEM)?;
        if watcher.watches[kind as usize].contains_key(path) {
            return Ok(());
        }
        if watcher.bytes >= WATCH_BYTES_EACH {
            return Err(Limit::WatchesOfConnection.into());
        }
        if self.bytes >= *WATCH_BYTES_SHARED {
            return Err(Limit::WatchesOfMember.into());
        }
        let place = service.count_watch().map_err(|_| Limit::WatchesOfUser)?;
        let entry = self.paths[kind as usize].entry(path.into());
        watcher.watches[kind as usize].insert(entry.key().clone(), (place, service.meter().open_watch()));
        entry.or_default().insert(connection);
        watcher.bytes += WATCH_BYTES + path.len();
        self.bytes += WATCH_BYTES + path.len();
        self.count += 1;
        ZOOKEEPER_WATCHES.add_one();
        Ok(())
    }

    pub fn has(&self, connection: u64, kind: Kind, path: &[u8]) -> bool {
        self.paths[kind as usize].get(path).is_some_and(|connections| connections.contains(&connection))
    }

    pub fn remove(&mut self, connection: u64, kind: Kind, path: &[u8]) {
        let Some(connections) = self.paths[kind as usize].get_mut(path) else { return };
        if connections.remove(&connection) {
            if connections.is_empty() {
                self.paths[kind as usize].remove(path);
            }
            self.release(connection, kind, path);
        }
    }

    /// Removes a watch from its client's record and from the counters. The caller has already
    /// removed the watch from `paths`.
    fn release(&mut self, connection: u64, kind: Kind, path: &[u8]) {
        if let Some(watcher) = self.watchers.get_mut(&connection) {
            watcher.watches[kind as usize].remove(path);
            watcher.bytes -= WATCH_BYTES + path.len();
        }
        self.bytes -= WATCH_BYTES + path.len();
        self.count -= 1;
        ZOOKEEPER_WATCHES.take_one();
    }

    /// Fires the watches that match the changes made by one log entry.
    fn fire_all(&mut self, outcome: &Outcome) {
        let nodes: BTreeMap<_, _> = outcome.nodes.iter().map(|node| ((node.revision, &node.key[..]), node)).collect();
        let open = NodeChange::default();
        // Move the recursive watches out of the table, so that they can be borrowed while `fire`
        // mutates the table. That is safe, because firing never changes a recursive watch.
        let recursive = std::mem::take(&mut self.paths[Kind::Recursive as usize]);
        let mut above = Ancestors::new(&recursive);
        for change in &outcome.changes {
            for event in &change.events {
                let acls = nodes.get(&(change.revision, event.key())).copied().unwrap_or(&open);
                self.key_changed(change.revision, event, acls, &mut above);
            }
        }
        self.paths[Kind::Recursive as usize] = recursive;
    }

    fn key_changed<'a>(
        &mut self,
        revision: Revision,
        change: &'a Event,
        acls: &NodeChange,
        above: &mut Ancestors<'a, Connections>,
    ) {
        let Some(path) = path_of(change.key()) else { return };
        let deletes = change.kind() == EventKind::Delete;
        // To clients, the root node always exists. So if the root's key is created or deleted,
        // report a change of the node's data.
        let Some(parent) = parent_of(path).filter(|_| deletes || change.creates()) else {
            return self.fire(revision, event::DATA, path, &acls.after, above.of(path));
        };
        if deletes || change.prev().is_some() {
            self.fire(revision, event::DELETED, path, &acls.before, above.of(path));
            self.fire(revision, event::CHILDREN, parent, &acls.parent, []);
        }
        if !deletes {
            self.fire(revision, event::CREATED, path, &acls.after, above.of(path));
            self.fire(revision, event::CHILDREN, parent, &acls.parent, []);
        }
    }

    fn fire<'a>(
        &mut self,
        revision: Revision,
        kind: i32,
        path: &[u8],
        acl: &Acl,
        recursive: impl IntoIterator<Item = &'a Connections>,
    ) {
        self.events += 1;
        let (number, mut shared) = (self.events, None::<Arc<[u8]>>);
        let mut notify = |watcher: Option<&mut Watcher>| {
            let Some(watcher) = watcher.filter(|watcher| watcher.last_event != number) else { return };
            watcher.last_event = number;
            let path = shared.get_or_insert_with(|| path.into()).clone();
            watcher.client.notify(Notice { revision, kind, path, acl: acl.clone() });
        };
        let one_shot: &[Kind] = match kind {
            event::DELETED => &[Kind::Data, Kind::Children],
            event::CHILDREN => &[Kind::Children],
            _ => &[Kind::Data],
        };
        for &watch in one_shot {
            for connection in self.paths[watch as usize].remove(path).unwrap_or_default() {
                notify(self.watchers.get_mut(&connection));
                #[cfg(madsim)]
                ringfence_probes::plant!(ZkWatchStays => { self.put_back(connection, watch, path); continue });
                self.release(connection, watch, path);
            }
        }
        for connection in self.paths[Kind::Persistent as usize].get(path).into_iter().flatten() {
            notify(self.watchers.get_mut(connection));
        }
        for connection in recursive.into_iter().flatten() {
            notify(self.watchers.get_mut(connection));
        }
    }

    pub fn clients(&self) -> impl ExactSizeIterator<Item = &Arc<Client>> {
        self.watchers.values().map(|watcher| &watcher.client)
    }

    /// Returns the traffic since this member started.
    pub fn traffic(&self) -> Traffic {
        let mut total = self.past;
        self.clients().for_each(|client| total.add(&client.traffic.lock()));
        total
    }

    /// Returns three counts: the clients that have watches, the watched paths (summed over the
    /// kinds of watch), and the watches.
    pub fn counts(&self) -> (usize, usize, usize) {
        let clients = self.watchers.values().filter(|watcher| watcher.bytes > 0).count();
        (clients, self.paths.iter().map(PathMap::len).sum(), self.count)
    }
}

/// Passes the replica's changes to the table of watches.
#[derive(Default)]
pub struct Watches(pub Mutex<Table>);

impl Watches {
    /// Removes a client and its watches. The table's lock is released after each watch, because the
    /// replica needs the same lock to apply entries.
    pub fn leave(&self, client: &Client) {
        let Some(watcher) = self.0.lock().leave(client) else { return };
        for (kind, watches) in Kind::ALL.into_iter().zip(watcher.watches) {
            watches.keys().for_each(|path| self.0.lock().remove(client.connection, kind, path));
        }
    }
}

impl Observer for Watches {
    fn applied(&self, _index: u64, _outcome: &Outcome) {}

    fn decided(&self, _leader: u64, _index: u64, entry: &Entry, outcome: &Outcome) {
        let mut table = self.0.lock();
        if table.watchers.is_empty() {
            return;
        }
        // Close the connections of expired sessions. A session that was closed needs no handling
        // here, because only its own connection can close it. An operator attaches it first.
        for client in outcome.expired.iter().filter_map(|id| table.sessions.get(id)) {
            client.close(Closed::SessionGone);
        }
        for (request, reply) in entry.requests.iter().zip(&outcome.replies) {
            if let (Command::AttachSession { id, connection, .. }, Ok(_)) = (&request.command, reply)
                && let Some(client) = table.sessions.get(id).filter(|client| client.connection != *connection)
            {
                client.close(Closed::SessionGone);
            }
        }
        if table.bytes > 0 {
            table.fire_all(outcome);
        }
    }

    fn installed(&self, _index: u64, _state: &State) {
        self.0.lock().clients().for_each(|client| client.close(Closed::Snapshot));
    }
}
