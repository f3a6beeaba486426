//! The table of this member's clients and their watches, and the observer that fires them.
//!
//! A change costs a few hash lookups, plus one for each ancestor while recursive watches exist. It
//! touches only the clients that get an event.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    iter::successors,
    sync::Arc,
};

use parking_lot::Mutex;
use ringfence_core::{
    Command, Entry, Event, EventKind, Outcome, Revision, SessionId, State,
    tree::{parent_of, path_of},
};
use ringfence_replica::Observer;
use ringfence_service::{
    Service,
    metrics::{ZOOKEEPER_CONNECTIONS, ZOOKEEPER_WATCHES},
    quotas::WatchPlace,
};
use ringfence_zookeeper_wire::{code, event};

use crate::{
    client::{Client, Closed, Notice},
    limits::{WATCH_BYTES, WATCH_BYTES_EACH, WATCH_BYTES_SHARED},
    traffic::Traffic,
};

/// The kinds of watches. The first two fire once.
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

/// A map from paths for each [`Kind`].
type ByPath<T> = [HashMap<Arc<[u8]>, T>; Kind::ALL.len()];

struct Watcher {
    client: Arc<Client>,
    watches: ByPath<Option<Box<WatchPlace>>>,
    bytes: usize,
    /// The number of its last event. A client gets an event once, however many watches match.
    last_event: u64,
}

/// Clients and watches. Clients go by the numbers of their connections.
#[derive(Default)]
pub struct Table {
    watchers: BTreeMap<u64, Watcher>,
    sessions: BTreeMap<SessionId, Arc<Client>>,
    paths: ByPath<BTreeSet<u64>>,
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

    /// Sets a watch, and counts it for the caller of `service`. Fails if there are too many.
    pub fn add(&mut self, connection: u64, kind: Kind, path: &[u8], service: &Service) -> Result<(), i32> {
        let watcher = self.watchers.get_mut(&connection).ok_or(code::SYSTEM)?;
        if watcher.watches[kind as usize].contains_key(path) {
            return Ok(());
        }
        if watcher.bytes >= WATCH_BYTES_EACH || self.bytes >= WATCH_BYTES_SHARED {
            return Err(code::SYSTEM);
        }
        let place = service.count_watch().map_err(|_| code::SYSTEM)?.map(Box::new);
        let entry = self.paths[kind as usize].entry(path.into());
        watcher.watches[kind as usize].insert(entry.key().clone(), place);
        entry.or_default().insert(connection);
        watcher.bytes += WATCH_BYTES + path.len();
        self.bytes += WATCH_BYTES + path.len();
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

    /// Finishes removing a watch that is no longer in `paths`.
    fn release(&mut self, connection: u64, kind: Kind, path: &[u8]) {
        if let Some(watcher) = self.watchers.get_mut(&connection) {
            let watches = &mut watcher.watches[kind as usize];
            watches.remove(path);
            if watches.capacity() > 64 + 8 * watches.len() {
                watches.shrink_to_fit();
            }
            watcher.bytes -= WATCH_BYTES + path.len();
        }
        self.bytes -= WATCH_BYTES + path.len();
        ZOOKEEPER_WATCHES.take_one();
    }

    fn key_changed(&mut self, revision: Revision, change: &Event) {
        let Some(path) = path_of(change.key()) else { return };
        let deletes = change.kind() == EventKind::Delete;
        // The root always exists, even when its key comes or goes.
        let Some(parent) = parent_of(path).filter(|_| deletes || change.creates()) else {
            return self.fire(revision, event::DATA, path);
        };
        if deletes || change.prev().is_some() {
            self.fire(revision, event::DELETED, path);
            self.fire(revision, event::CHILDREN, parent);
        }
        if !deletes {
            self.fire(revision, event::CREATED, path);
            self.fire(revision, event::CHILDREN, parent);
        }
    }

    fn fire(&mut self, revision: Revision, kind: i32, path: &[u8]) {
        self.events += 1;
        let (number, mut shared) = (self.events, None::<Arc<[u8]>>);
        let mut notify = |watcher: Option<&mut Watcher>, once| {
            let Some(watcher) = watcher.filter(|watcher| watcher.last_event != number) else { return };
            watcher.last_event = number;
            let path = shared.get_or_insert_with(|| path.into()).clone();
            watcher.client.notify(Notice { revision, kind, path, once });
        };
        let one_shot: &[Kind] = match kind {
            event::DELETED => &[Kind::Data, Kind::Children],
            event::CHILDREN => &[Kind::Children],
            _ => &[Kind::Data],
        };
        for &watch in one_shot {
            for connection in self.paths[watch as usize].remove(path).unwrap_or_default() {
                notify(self.watchers.get_mut(&connection), true);
                #[cfg(madsim)]
                if ringfence_probes::on(ringfence_probes::Bug::ZkWatchStays) {
                    self.paths[watch as usize].entry(path.into()).or_default().insert(connection);
                    continue;
                }
                self.release(connection, watch, path);
            }
        }
        let [_, _, persistent, recursive] = &self.paths;
        let lowest = (kind != event::CHILDREN && !recursive.is_empty()).then_some(path);
        let above = successors(lowest, |path| parent_of(path)).filter_map(|path| recursive.get(path));
        for connection in persistent.get(path).into_iter().chain(above).flatten() {
            notify(self.watchers.get_mut(connection), false);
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

    /// Counts the clients with watches, the watched paths of each kind, and the watches.
    pub fn counts(&self) -> (usize, usize, usize) {
        let clients = self.watchers.values().filter(|watcher| watcher.bytes > 0).count();
        let watches = self.watchers.values().flat_map(|watcher| &watcher.watches).map(HashMap::len).sum();
        (clients, self.paths.iter().map(HashMap::len).sum(), watches)
    }
}

/// The table, as an observer of the replica.
#[derive(Default)]
pub struct Watches(pub Mutex<Table>);

impl Watches {
    /// Removes a client. Locks the table for one watch at a time, since entries wait for the lock.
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
        // Only its own connection can close a session, so that needs no notice.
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
            for change in &outcome.changes {
                change.events.iter().for_each(|event| table.key_changed(change.revision, event));
            }
        }
    }

    fn installed(&self, _index: u64, _state: &State) {
        self.0.lock().clients().for_each(|client| client.close(Closed::Snapshot));
    }
}
