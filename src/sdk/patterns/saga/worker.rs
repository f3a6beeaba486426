//! One worker process: it owns shares of a version, and drives each run in them.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures::{StreamExt as _, future::join3, stream::FuturesUnordered};
use parking_lot::Mutex;
use ringfence_client::{Client, Compare, GetOptions, Op, SortBy, Txn};
use tokio::{
    sync::{Notify, Semaphore, watch},
    time::{Instant, sleep, timeout},
};

use super::{
    definition::{Settings, Steps},
    driver::Driver,
    gate::Gate,
    inbox::{Inbox, Kind},
    keys::{Keys, SHARES, id_in, read_all},
};
use crate::{
    error::{Error, Result},
    shards::{ShardWorker, Shards, Share},
    task::Task,
};

/// The pause after a failed call to the cluster, and between looks at the other versions.
pub(super) const LOOK_AGAIN: Duration = Duration::from_secs(1);
const TRIM_INTERVAL: Duration = Duration::from_secs(5);
/// Lasting trouble is logged this often, and counts as over after twice this time without it.
const TROUBLE_INTERVAL: Duration = Duration::from_secs(10);
/// New runs that are taken at a time. Begun runs wait for a slot behind no more than these.
const ADMISSIONS: usize = 32;
/// The cluster's limit for the operations of a transaction.
const OPERATIONS_MAX: usize = 128;

/// A worker of a saga. Dropping it drops its steps, and other workers continue its runs.
#[must_use = "the worker stops when this is dropped"]
pub struct Worker {
    shards: ShardWorker,
    engine: Arc<Engine>,
}

impl Worker {
    pub(super) async fn start(client: &Client, settings: Settings, steps: Box<dyn Steps>) -> Result<Self> {
        let Settings { keys, version, session, at_once, .. } = &settings;
        let shards = Shards::of(client, &keys.name, SHARES).nested(keys.shards(*version), session.clone());
        let engine = Arc::new(Engine {
            client: client.clone(),
            slots: Semaphore::new(*at_once),
            admissions: Semaphore::new(ADMISSIONS),
            settings,
            steps,
            gate: Gate::default(),
            inbox: Inbox::new(),
            is_newest: AtomicBool::new(true),
            feed: Mutex::default(),
            trouble: Mutex::default(),
            denied: watch::channel(None).0,
        });
        engine.check_rights().await?;
        engine.look_at_versions().await?;
        let serving = engine.clone();
        let shards = shards.run(move |share| serving.clone().serve(share));
        shards.ready().await?;
        Ok(Self { shards, engine })
    }

    /// Waits until the worker can't go on, because it lacks a right or the cluster was replaced.
    /// Stop it then, so that others take its runs. An outage is no failure. Cancel safe.
    pub async fn failed(&self) -> Error {
        let mut denied = self.engine.denied.subscribe();
        tokio::select! {
            biased;
            error = self.shards.failed() => error,
            Some(error) = async { denied.wait_for(Option::is_some).await.ok()?.clone() } => error,
        }
    }

    /// Why the worker had to wait in the last 20 s, such as an outage or a full state.
    pub fn trouble(&self) -> Option<Error> {
        let recent = self.engine.trouble.lock().clone().filter(|(at, _)| at.elapsed() < 2 * TROUBLE_INTERVAL);
        self.shards.trouble().or(recent.map(|(_, error)| error))
    }

    /// The shares whose runs this worker executes, out of 64.
    pub fn shares(&self) -> Vec<u32> {
        self.shards.shares()
    }

    /// Gives running steps five seconds to end, and hands all runs to the other workers.
    pub async fn stop(self) {
        self.shards.stop().await;
    }
}

impl fmt::Debug for Worker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Worker").field("saga", &self.engine.settings.keys.name).field("shares", &self.shares()).finish()
    }
}

/// Shared by all runs of a worker.
pub(super) struct Engine {
    pub(super) client: Client,
    pub(super) settings: Settings,
    pub(super) steps: Box<dyn Steps>,
    pub(super) slots: Semaphore,
    pub(super) admissions: Semaphore,
    pub(super) gate: Gate,
    pub(super) inbox: Inbox,
    is_newest: AtomicBool,
    /// The shares keep this task alive, so that a worker without one has no watch on requests.
    feed: Mutex<Weak<Task>>,
    trouble: Mutex<Option<(Instant, Error)>>,
    denied: watch::Sender<Option<Error>>,
}

impl Engine {
    /// Only the highest living version takes new runs, so that older ones can drain.
    pub(super) fn is_newest(&self) -> bool {
        self.is_newest.load(Ordering::Relaxed)
    }

    pub(super) fn report(&self, error: Error) {
        if matches!(&error, Error::Client(error) if matches!(error.kind(), "FORBIDDEN" | "UNIDENTIFIED")) {
            self.denied.send_replace(Some(error.clone()));
        }
        let mut trouble = self.trouble.lock();
        match &mut *trouble {
            Some((at, last)) if at.elapsed() < TROUBLE_INTERVAL => *last = error,
            _ => {
                tracing::warn!(saga = self.settings.keys.name, %error, "runs wait, and the worker keeps trying");
                *trouble = Some((Instant::now(), error));
            }
        }
    }

    /// A worker that can't write records must not take shares from those that can. The cluster
    /// checks the rights for both branches of a transaction, so this changes nothing.
    async fn check_rights(&self) -> Result<()> {
        let keys = &self.settings.keys;
        let all = [Keys::waiting, Keys::run, Keys::done, Keys::ask, Keys::input].map(|key| key(keys, "~"));
        let txn = all.iter().fold(Txn::new(), |txn, key| txn.otherwise(Op::get(key)).otherwise(Op::delete(key)));
        match self.client.kv().txn(txn).await {
            // The member checks rights before it proposes a write.
            Ok(_) | Err(ringfence_client::Error::Unknown { .. }) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    async fn look_at_versions(&self) -> Result<()> {
        let workers = self.settings.keys.workers(&self.client).await?;
        self.is_newest.store(workers.keys().all(|version| *version <= self.settings.version), Ordering::Relaxed);
        Ok(())
    }

    fn feed(self: &Arc<Self>) -> Arc<Task> {
        let mut feed = self.feed.lock();
        let task = feed.upgrade().unwrap_or_else(|| Arc::new(Task::spawn(self.clone().watch_requests())));
        *feed = Arc::downgrade(&task);
        task
    }

    async fn watch_requests(self: Arc<Self>) {
        let (new, ask) = (self.settings.keys.waiting(""), self.settings.keys.ask(""));
        join3(
            self.repeat(LOOK_AGAIN, || self.inbox.follow(&self.client, Kind::New, &new)),
            self.repeat(LOOK_AGAIN, || self.inbox.follow(&self.client, Kind::Ask, &ask)),
            self.repeat(LOOK_AGAIN, || self.look_at_versions()),
        )
        .await;
    }

    async fn repeat<T, F: Future<Output = Result<T>>>(&self, pause: Duration, job: impl Fn() -> F) {
        loop {
            if let Err(error) = job().await {
                self.report(error);
            }
            sleep(pause).await;
        }
    }

    async fn serve(self: Arc<Self>, share: Share) {
        let _feed = self.feed();
        tokio::select! {
            biased;
            () = self.drive_runs(&share) => {}
            () = self.repeat(TRIM_INTERVAL, || self.trim()), if share.number() == 0 => {}
        }
    }

    /// Keeps one driver for each id that has an open run or a request, until the share leaves.
    async fn drive_runs(&self, share: &Share) {
        let (prefix, tray) = (self.settings.keys.runs_of(share.number()), self.inbox.tray(share.number()));
        let open = loop {
            match read_all(&self.client, &prefix).await {
                Ok(open) => break open,
                Err(error) => self.report(error),
            }
            if timeout(LOOK_AGAIN, share.leaving()).await.is_ok() {
                return;
            }
        };
        let mut open: BTreeMap<_, _> =
            open.into_iter().filter_map(|kv| Some((id_in(&kv, &prefix)?.to_owned(), kv))).collect();
        let mut due: Vec<String> = open.keys().cloned().chain(tray.ids()).collect();
        let (mut bells, mut drivers) = (BTreeMap::<String, Arc<Notify>>::new(), FuturesUnordered::new());
        while !share.is_leaving() {
            for id in due.drain(..) {
                if let Some(bell) = bells.get(&id) {
                    bell.notify_one();
                } else {
                    let (bell, found) = (bells.entry(id.clone()).or_default().clone(), open.remove(&id));
                    drivers.push(Driver::new(self, share, id, bell).drive(found));
                }
            }
            tokio::select! {
                biased;
                () = share.leaving() => {}
                ids = tray.arrivals() => due.extend(ids),
                Some(id) = drivers.next() => {
                    bells.remove(&id);
                    due.extend(tray.has(&id).then_some(id));
                }
            }
        }
        while drivers.next().await.is_some() {}
    }

    /// Forgets the oldest ended runs.
    async fn trim(&self) -> Result<()> {
        let (kv, keep) = (self.client.kv(), self.settings.keep);
        let done = GetOptions::prefix(self.settings.keys.done(""));
        while self.is_newest() {
            let counted = kv.get_with(done.clone().count_only()).await?;
            // The member sorts all keys to find the oldest, so wait until that is worthwhile.
            let excess = counted.count.saturating_sub(keep);
            if excess <= keep / 100 {
                break;
            }
            let oldest = done.clone().keys_only().sort_by(SortBy::CreateRevision).limit(excess.min(10_000) as u32);
            let mut oldest = kv.get_with(oldest).await?;
            // Another worker may have trimmed since the count.
            oldest.kvs.truncate(oldest.count.saturating_sub(keep) as usize);
            for batch in oldest.kvs.chunks(OPERATIONS_MAX) {
                let txn = batch.iter().fold(Txn::new(), |txn, old| {
                    txn.when(Compare::mod_revision(&old.key).equals(old.mod_revision)).then(Op::delete(&old.key))
                });
                kv.txn(txn).await?;
            }
        }
        Ok(())
    }
}
