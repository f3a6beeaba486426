//! The requests under `new/` and `ask/`, sorted by share.
//!
//! The inbox only says when to look. It may be out of date, so every write that handles a request
//! compares the request's revision.

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    mem,
};

use parking_lot::Mutex;
use ringfence_client::{Client, EventKind, KeyValue, WatchItem, WatchOptions};
use tokio::sync::Notify;

use super::keys::{SHARES, id_in, read_all, share_of_run};
use crate::error::Result;

#[derive(Clone, Copy)]
pub(super) enum Kind {
    New,
    Ask,
}

pub(super) struct Inbox {
    trays: Vec<Tray>,
}

/// The requests for one share.
#[derive(Default)]
pub(super) struct Tray {
    requests: Mutex<[BTreeMap<String, KeyValue>; 2]>,
    /// The ids whose requests the share's task hasn't seen yet.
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

    /// Fills the trays until the watch fails.
    pub(super) async fn follow(&self, client: &Client, kind: Kind, prefix: &str) -> Result<Infallible> {
        let deliver = |event: EventKind, kv: &KeyValue| {
            if let Some(id) = id_in(kv, prefix) {
                self.tray(share_of_run(id)).deliver(kind, id, (event == EventKind::Put).then(|| kv.clone()));
            }
        };
        let mut watcher = match client.watch(WatchOptions::prefix(prefix).snapshot()).await {
            Ok(watcher) => watcher,
            Err(error) => {
                // A worker that is over its quota of watches must not hold up its shares for good.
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
    fn deliver(&self, kind: Kind, id: &str, request: Option<KeyValue>) {
        let mut requests = self.requests.lock();
        match request {
            Some(request) => {
                requests[kind as usize].insert(id.to_owned(), request);
                self.unseen.lock().insert(id.to_owned());
                self.arrival.notify_one();
            }
            None => {
                requests[kind as usize].remove(id);
                if !requests.iter().any(|requests| requests.contains_key(id)) {
                    self.unseen.lock().remove(id);
                }
            }
        }
    }

    pub(super) fn get(&self, kind: Kind, id: &str) -> Option<KeyValue> {
        self.requests.lock()[kind as usize].get(id).cloned()
    }

    pub(super) fn has(&self, id: &str) -> bool {
        self.requests.lock().iter().any(|requests| requests.contains_key(id))
    }

    /// The ids of all requests, oldest first.
    pub(super) fn ids(&self) -> Vec<String> {
        let requests = self.requests.lock();
        let by_age: BTreeSet<_> = requests.iter().flatten().map(|(id, kv)| (kv.create_revision, id)).collect();
        by_age.into_iter().map(|(_, id)| id.clone()).collect()
    }

    /// Forgets a request that is no longer stored, without waiting for the watch to say so.
    pub(super) fn settle(&self, kind: Kind, id: &str, request: &KeyValue) {
        let requests = &mut self.requests.lock()[kind as usize];
        if requests.get(id).is_some_and(|known| known.mod_revision == request.mod_revision) {
            requests.remove(id);
        }
    }

    /// Waits for requests, and returns their ids. Cancel safe.
    pub(super) async fn arrivals(&self) -> BTreeSet<String> {
        self.arrival.notified().await;
        mem::take(&mut self.unseen.lock())
    }
}
