//! A typed copy of a prefix, kept current by one watch.
//!
//! Invariant: the contents equal the cluster's state at the view's revision, and that revision
//! decreases only if the cluster was replaced or rolled back.

use std::{
    collections::BTreeMap,
    convert::Infallible,
    fmt::{self, Display},
    mem,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    time::Duration,
};

use futures::future::{OptionFuture, join};
use parking_lot::RwLock;
use ringfence_client::{Client, EventKind, GetOptions, KeyValue, Revision, WatchItem, WatchOptions};
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep, timeout},
};

use crate::{
    contact::Contact,
    error::{Error, Result},
    task::Task,
};

/// How often an idle watch reports progress. Also the pause before a failed watch is reopened.
const HEARTBEAT: Duration = Duration::from_secs(1);
/// The view counts as behind after three missed heartbeats.
const BEHIND_AFTER: Duration = Duration::from_secs(3);

/// A typed copy of all keys under a prefix. Reads are local; keys are given without the prefix.
///
/// Clones share the copy and its watch. The watch ends when the last clone is dropped. During an
/// outage the view keeps its last contents.
pub struct View<T> {
    shared: Arc<Shared<T>>,
    changes: watch::Receiver<()>,
    _task: Arc<Task>,
}

struct Shared<T> {
    client: Client,
    contents: RwLock<Contents<T>>,
    status: watch::Sender<Status>,
    changes: watch::Sender<()>,
    wants_progress: Notify,
    contact: Contact,
}

struct Status {
    /// `None` before the first snapshot.
    revision: Option<Revision>,
    /// The value of [`Client::cluster_changes`] to which the revision belongs.
    cluster: u64,
    heard: Instant,
    error: Option<Error>,
}

impl Status {
    fn refusal(&self) -> Option<Error> {
        self.error.clone().filter(|error| !error.is_transient())
    }
}

struct Contents<T> {
    /// A key keeps its value if the next one is unreadable.
    keeps_last: bool,
    revision: Revision,
    values: BTreeMap<String, Arc<T>>,
    unreadable: BTreeMap<Vec<u8>, String>,
}

/// A key without the prefix, and its decoded value; `None` for a deletion.
type Change<T> = (Vec<u8>, Option<Result<T, String>>);
type Decode<T> = Box<dyn Fn(&KeyValue) -> Result<T, String> + Send + Sync>;

impl<T: Send + Sync + 'static> View<T> {
    /// Opens a view and waits until it has every write that was acknowledged before this call. If
    /// `decode` fails for a value, the view leaves that key out, and [`View::unreadable`] lists the
    /// key.
    ///
    /// # Errors
    /// [`Error::Client`] if the cluster is unreachable or refuses the watch.
    pub async fn open<E: Display>(
        client: &Client,
        prefix: impl Into<String>,
        decode: impl Fn(&KeyValue) -> Result<T, E> + Send + Sync + 'static,
    ) -> Result<Self> {
        let view = Self::start(client, prefix, decode);
        view.loaded().await?;
        Ok(view)
    }

    /// Like [`View::open`], but returns at once. The view is empty until it is loaded.
    pub fn start<E: Display>(
        client: &Client,
        prefix: impl Into<String>,
        decode: impl Fn(&KeyValue) -> Result<T, E> + Send + Sync + 'static,
    ) -> Self {
        Self::launch(client, prefix.into(), decode, true, false)
    }

    /// Like [`View::start`], but a key keeps its last good value while `decode` fails for its
    /// present one. [`View::unreadable`] still lists the key. Wait with [`View::loaded`].
    pub fn start_keeping_last<E: Display>(
        client: &Client,
        prefix: impl Into<String>,
        decode: impl Fn(&KeyValue) -> Result<T, E> + Send + Sync + 'static,
    ) -> Self {
        Self::launch(client, prefix.into(), decode, true, true)
    }

    /// Starts a view. If `keeps_contact` is false, the view skips its once-a-second quorum read, so
    /// [`View::behind`] doesn't notice a lost quorum.
    pub(crate) fn launch<E: Display>(
        client: &Client,
        prefix: String,
        decode: impl Fn(&KeyValue) -> Result<T, E> + Send + Sync + 'static,
        keeps_contact: bool,
        keeps_last: bool,
    ) -> Self {
        let (sender, changes) = watch::channel(());
        let shared = Arc::new(Shared {
            client: client.clone(),
            contents: RwLock::new(Contents::empty(keeps_last)),
            status: watch::channel(Status { revision: None, cluster: 0, heard: Instant::now(), error: None }).0,
            changes: sender,
            wants_progress: Notify::new(),
            contact: Contact::default(),
        });
        let updater = Updater {
            prefix,
            decode: Box::new(move |kv| decode(kv).map_err(|error| error.to_string())),
            shared: shared.clone(),
        };
        let task = Task::spawn(async move {
            let contact = keeps_contact.then(|| updater.shared.contact.keep(&updater.shared.client, &updater.prefix));
            join(updater.run(), OptionFuture::from(contact)).await;
        });
        Self { shared, changes, _task: Arc::new(task) }
    }
}

impl<T> View<T> {
    /// Waits for the first contents.
    ///
    /// # Errors
    /// The error of the last attempt to load the contents. The view keeps trying.
    pub async fn loaded(&self) -> Result<()> {
        self.until(|status| status.revision.is_some() || status.error.is_some()).await;
        self.error().filter(|_| !self.is_loaded()).map_or(Ok(()), Err)
    }

    /// Like [`View::loaded`], but waits through any outage, as when a service starts before its
    /// cluster. Cancel safe.
    ///
    /// # Errors
    /// The cluster's refusal of the watch. The view keeps trying.
    pub async fn ready(&self) -> Result<()> {
        let mut status = self.shared.status.subscribe();
        match status.wait_for(|status| status.revision.is_some() || status.refusal().is_some()).await {
            Ok(status) if status.revision.is_none() => status.refusal().map_or(Ok(()), Err),
            _ => Ok(()),
        }
    }

    /// Whether the first contents have arrived.
    pub fn is_loaded(&self) -> bool {
        self.shared.status.borrow().revision.is_some()
    }

    /// The error that currently keeps the view from watching, such as a revoked permission. The
    /// view keeps trying.
    pub fn error(&self) -> Option<Error> {
        self.shared.status.borrow().error.clone()
    }

    /// The time since the view last heard from a cluster with a majority. `None` unless that time
    /// exceeds three seconds.
    pub fn behind(&self) -> Option<Duration> {
        let silence = self.shared.status.borrow().heard.elapsed().max(self.shared.contact.silence());
        Some(silence).filter(|silence| *silence > BEHIND_AFTER)
    }

    /// The value of a key.
    pub fn get(&self, key: &str) -> Option<Arc<T>> {
        self.read(|_, values| values.get(key).cloned())
    }

    /// All keys and values, in the order of the keys.
    pub fn entries(&self) -> Vec<(String, Arc<T>)> {
        self.read(|_, values| values.iter().map(|(key, value)| (key.clone(), value.clone())).collect())
    }

    /// The number of readable values.
    pub fn len(&self) -> usize {
        self.read(|_, values| values.len())
    }

    /// Whether there is no readable value.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Calls `reader` with all values as of one revision. The view isn't updated until `reader`
    /// returns.
    pub fn read<R>(&self, reader: impl FnOnce(Revision, &BTreeMap<String, Arc<T>>) -> R) -> R {
        // Take a recursive read lock, because `reader` may call the view again.
        let contents = self.shared.contents.read_recursive();
        reader(contents.revision, &contents.values)
    }

    /// The keys whose values can't be decoded, each with the reason.
    pub fn unreadable(&self) -> Vec<(String, String)> {
        let contents = self.shared.contents.read_recursive();
        contents.unreadable.iter().map(|(key, why)| (String::from_utf8_lossy(key).into_owned(), why.clone())).collect()
    }

    /// The revision of the cluster that the contents show; 0 until the view is loaded.
    pub fn revision(&self) -> Revision {
        self.read(|revision, _| revision)
    }

    /// Waits until the view has reached a revision. The revision may come from a write outside the
    /// prefix. Keeps waiting during an outage. If the cluster is replaced meanwhile, returns once
    /// the view shows the new one. Cancel safe.
    pub async fn wait_for(&self, revision: Revision) {
        let wanted = (self.shared.client.cluster_changes(), Some(revision));
        let mut patience = Duration::from_millis(2);
        // Request progress repeatedly, because the member may not have reached the revision when it
        // is first asked.
        while timeout(patience, self.until(|status| (status.cluster, status.revision) >= wanted)).await.is_err() {
            self.shared.wants_progress.notify_one();
            patience = (patience * 2).min(HEARTBEAT);
        }
    }

    /// Waits until the contents have changed since this method last returned for this clone. The
    /// initial load counts as a change. Cancel safe.
    pub async fn changed(&mut self) {
        // This can't fail, because `shared` keeps the sender alive.
        let _ = self.changes.changed().await;
    }

    /// Like [`View::changed`], but fails once the cluster refuses the watch with a permanent error.
    pub(crate) async fn changed_or_refused(&mut self) -> Result<()> {
        let mut status = self.shared.status.subscribe();
        tokio::select! {
            biased;
            () = self.changed() => Ok(()),
            Ok(status) = status.wait_for(|status| status.refusal().is_some()) => status.refusal().map_or(Ok(()), Err),
        }
    }

    async fn until(&self, holds: impl FnMut(&Status) -> bool) {
        let _ = self.shared.status.subscribe().wait_for(holds).await;
    }
}

impl<T> Clone for View<T> {
    fn clone(&self) -> Self {
        Self { shared: self.shared.clone(), changes: self.changes.clone(), _task: self._task.clone() }
    }
}

impl<T> fmt::Debug for View<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("View").field("revision", &self.revision()).field("len", &self.len()).finish()
    }
}

impl<T> Contents<T> {
    fn empty(keeps_last: bool) -> Self {
        Self { keeps_last, revision: 0, values: BTreeMap::new(), unreadable: BTreeMap::new() }
    }

    /// Replaces the contents with those of a new snapshot, which gets the old ones.
    fn swap(&mut self, next: &mut Self) {
        mem::swap(self, next);
        for key in self.unreadable.keys().filter(|_| self.keeps_last) {
            if let Some((key, last)) = str::from_utf8(key).ok().and_then(|key| next.values.remove_entry(key)) {
                self.values.entry(key).or_insert(last);
            }
        }
    }

    fn apply(&mut self, revision: Revision, changes: Vec<Change<T>>) {
        self.revision = self.revision.max(revision);
        for (key, value) in changes {
            self.unreadable.remove(&key);
            let text = str::from_utf8(&key).ok();
            if let Some(text) = text.filter(|_| value.is_none() || !self.keeps_last) {
                self.values.remove(text);
            }
            match (text, value) {
                (_, None) => {}
                (Some(text), Some(Ok(value))) => drop(self.values.insert(text.to_owned(), Arc::new(value))),
                (Some(_), Some(Err(why))) => drop(self.unreadable.insert(key, why)),
                (None, Some(_)) => drop(self.unreadable.insert(key, "the key is not UTF-8".to_owned())),
            }
        }
    }
}

/// The task behind a view.
struct Updater<T> {
    prefix: String,
    decode: Decode<T>,
    shared: Arc<Shared<T>>,
}

impl<T> Updater<T> {
    async fn run(&self) {
        loop {
            let Err(error) = self.follow().await;
            if self.shared.status.borrow().error.is_none() {
                tracing::warn!(prefix = self.prefix, %error, "a view's watch failed; retrying");
            }
            self.shared.status.send_modify(|status| status.error = Some(error));
            sleep(HEARTBEAT).await;
        }
    }

    /// Returns the client's cluster, and that cluster's present revision.
    async fn present(&self) -> Result<(u64, Revision)> {
        let (client, count) = (&self.shared.client, GetOptions::prefix(&self.prefix).count_only());
        Ok((client.cluster_changes(), client.kv().get_with(count).await?.revision))
    }

    async fn follow(&self) -> Result<Infallible> {
        let client = &self.shared.client;
        let (mut cluster, mut needed) = self.present().await?;
        let mut watcher = client.watch(WatchOptions::prefix(&self.prefix).snapshot().progress(HEARTBEAT)).await?;
        // Holds a new snapshot until it is complete. A snapshot from a lagging member also stays
        // here until its revision has caught up with the view's current contents.
        let mut staged: Option<Contents<T>> = None;
        loop {
            let item = tokio::select! {
                biased;
                item = watcher.next() => item.ok_or(ringfence_client::Error::Closed)??,
                () = self.shared.wants_progress.notified() => {
                    watcher.request_progress();
                    continue;
                }
            };
            if matches!(item, WatchItem::Snapshot { first: true, .. }) {
                if cluster != client.cluster_changes() {
                    (cluster, needed) = self.present().await?;
                }
                staged = Some(Contents::empty(self.shared.contents.read().keeps_last));
                #[cfg(madsim)]
                ringfence_probes::plant!(ViewHalfNew => staged = None);
            }
            let (revision, changes) = self.changes(&item);
            let Some(next) = &mut staged else {
                let changed = !changes.is_empty();
                self.shared.contents.write().apply(revision, changes);
                needed = self.publish(cluster, changed);
                continue;
            };
            next.apply(revision, changes);
            if matches!(item, WatchItem::Snapshot { complete: false, .. }) {
                continue;
            }
            if next.revision >= needed {
                self.shared.contents.write().swap(next);
                staged = None;
                needed = self.publish(cluster, true);
            } else if !matches!(item, WatchItem::Events(_)) {
                sleep(Duration::from_millis(20)).await;
                watcher.request_progress();
            }
        }
    }

    fn changes(&self, item: &WatchItem) -> (Revision, Vec<Change<T>>) {
        match item {
            WatchItem::Snapshot { revision, kvs, .. } => {
                (*revision, kvs.iter().map(|kv| self.change(EventKind::Put, kv)).collect())
            }
            WatchItem::Events(events) => (
                events.last().map_or(0, |event| event.kv.mod_revision),
                events.iter().map(|event| self.change(event.kind, &event.kv)).collect(),
            ),
            WatchItem::Progress(revision) => (*revision, Vec::new()),
            _ => (0, Vec::new()),
        }
    }

    fn change(&self, kind: EventKind, kv: &KeyValue) -> Change<T> {
        let decode = || {
            catch_unwind(AssertUnwindSafe(|| (self.decode)(kv))).unwrap_or_else(|_| Err("the decoder panicked".into()))
        };
        (kv.key.get(self.prefix.len()..).unwrap_or_default().to_vec(), (kind == EventKind::Put).then(decode))
    }

    /// Returns the published revision.
    fn publish(&self, cluster: u64, changed: bool) -> Revision {
        let revision = self.shared.contents.read().revision;
        self.shared.status.send_replace(Status {
            revision: Some(revision),
            cluster,
            heard: Instant::now(),
            error: None,
        });
        if changed {
            self.shared.changes.send_replace(());
        }
        revision
    }
}
