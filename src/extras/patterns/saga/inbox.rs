//! The requests under `new/`, `ask/` and `signal/`, grouped by share.
//!
//! The inbox is a cache that tells drivers when to act. It may be stale, so every write that
//! handles a request checks that the stored request still has the cached revision.

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    mem,
};

use parking_lot::Mutex;
use ringfence_client::{Client, EventKind, KeyValue, WatchItem, WatchOptions};
use tokio::sync::Notify;

use super::keys::{SHARES, id_in, share_of_run};
use crate::{error::Result, pages::read_all};

#[derive(Clone, Copy)]
pub(super) enum Kind {
    New,
    Ask,
    Signal,
}

impl Kind {
    fn id_in(self, entry: &str) -> &str {
        match self {
            Self::Signal => entry.split_once('/').map_or(entry, |(id, _)| id),
            Self::New | Self::Ask => entry,
        }
    }
}

pub(super) struct Inbox {
    trays: Vec<Tray>,
}

/// The requests for one share.
#[derive(Default)]
pub(super) struct Tray {
    /// One map for each `Kind`, keyed by the run's id. Signals are keyed by `ID/NAME`.
    requests: Mutex<[BTreeMap<String, KeyValue>; 3]>,
    /// The ids of the runs that have requests which the share's task hasn't seen yet.
    unseen: Mutex<BTreeSet<String>>,
    arrival: Notify,
}

impl Inbox {
    pub(super) fn new() -> Self {
        Self { trays: (0..SHARES).map(|_| Tray::default()).collect() }
    }

    pub(super) fn tray(&self, share: u32) -> &Tray {
        &self.trays[share as usize]
    }

    /// Watches the requests of one kind and delivers them to the trays, until the watch fails.
    pub(super) async fn follow(&self, client: &Client, kind: Kind, prefix: &str) -> Result<Infallible> {
        let deliver = |event: EventKind, kv: &KeyValue| {
            if let Some(entry) = id_in(kv, prefix) {
                self.tray(share_of_run(kind.id_in(entry))).deliver(
                    kind,
                    entry,
                    (event == EventKind::Put).then(|| kv.clone()),
                );
            }
        };
        let mut watcher = match client.watch(WatchOptions::prefix(prefix).snapshot()).await {
            Ok(watcher) => watcher,
            Err(error) => {
                // The watch can't start, so read the requests directly. The worker's shares then
                // make progress even if the worker has exceeded its quota of watches.
                read_all(client, prefix).await?.iter().for_each(|kv| deliver(EventKind::Put, kv));
                return Err(error.into());
            }
        };
        loop {
            match watcher.next().await.ok_or(ringfence_client::Error::Closed)?? {
                WatchItem::Snapshot { first, kvs, .. } => {
                    if first {
                        self.trays.iter().for_each(|tray| tray.requests.lock()[kind as usize].clear());
                    }
                    kvs.iter().for_each(|kv| deliver(EventKind::Put, kv));
                }
                WatchItem::Events(events) => events.iter().for_each(|event| deliver(event.kind, &event.kv)),
                _ => {}
            }
        }
    }
}

impl Tray {
    fn deliver(&self, kind: Kind, entry: &str, request: Option<KeyValue>) {
        let id = kind.id_in(entry);
        if let Some(request) = request {
            self.requests.lock()[kind as usize].insert(entry.to_owned(), request);
            self.unseen.lock().insert(id.to_owned());
            self.arrival.notify_one();
        } else {
            self.requests.lock()[kind as usize].remove(entry);
            // Hold this lock during the check. Otherwise a request could arrive just after the
            // check, and its id would wrongly be removed from `unseen`.
            let mut unseen = self.unseen.lock();
            if !self.has(id) && !self.has_signals(id) {
                unseen.remove(id);
            }
        }
    }

    pub(super) fn get(&self, kind: Kind, id: &str) -> Option<KeyValue> {
        self.requests.lock()[kind as usize].get(id).cloned()
    }

    /// Whether there is a start request or an operator's request for this id.
    pub(super) fn has(&self, id: &str) -> bool {
        let [new, ask, _] = &*self.requests.lock();
        new.contains_key(id) || ask.contains_key(id)
    }

    pub(super) fn signal(&self, id: &str, name: &str) -> Option<KeyValue> {
        self.get(Kind::Signal, &format!("{id}/{name}"))
    }

    pub(super) fn has_signals(&self, id: &str) -> bool {
        // The range covers all keys that start with `ID/`, because `0` follows `/` in ASCII.
        self.requests.lock()[Kind::Signal as usize].range(format!("{id}/")..format!("{id}0")).next().is_some()
    }

    /// The ids of the runs that have requests, oldest request first.
    pub(super) fn ids(&self) -> Vec<String> {
        let requests = self.requests.lock();
        let mut by_age = BTreeSet::new();
        for (kind, requests) in [Kind::New, Kind::Ask, Kind::Signal].into_iter().zip(&*requests) {
            by_age.extend(requests.iter().map(|(entry, kv)| (kv.create_revision, kind.id_in(entry))));
        }
        by_age.into_iter().map(|(_, id)| id.to_owned()).collect()
    }

    /// Caches an operator's request that a driver has read, without waiting for the watch.
    pub(super) fn remember_ask(&self, id: &str, request: &KeyValue) {
        let requests = &mut self.requests.lock()[Kind::Ask as usize];
        if requests.get(id).is_none_or(|cached| cached.mod_revision < request.mod_revision) {
            requests.insert(id.to_owned(), request.clone());
        }
    }

    /// Forgets a signal that is no longer stored, like [`Tray::settle`].
    pub(super) fn settle_signal(&self, id: &str, name: &str, signal: &KeyValue) {
        self.settle(Kind::Signal, &format!("{id}/{name}"), signal);
    }

    /// Forgets a request that is no longer stored, without waiting for the watch to report its
    /// deletion.
    pub(super) fn settle(&self, kind: Kind, id: &str, request: &KeyValue) {
        let requests = &mut self.requests.lock()[kind as usize];
        if requests.get(id).is_some_and(|cached| cached.mod_revision == request.mod_revision) {
            requests.remove(id);
        }
    }

    /// Waits for requests, and returns the ids of their runs. Cancel safe.
    pub(super) async fn arrivals(&self) -> BTreeSet<String> {
        self.arrival.notified().await;
        mem::take(&mut self.unseen.lock())
    }
}
