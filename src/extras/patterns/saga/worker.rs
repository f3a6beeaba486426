//! One worker process. It owns shares of the runs of one saga version, and executes each run in
//! those shares.

use std::{
    fmt,
    sync::{Arc, Weak},
    time::Duration,
};

use futures::future::{OptionFuture, join4};
use parking_lot::Mutex;
use ringfence_client::{Client, Compare, Op, Txn};
use tokio::time::sleep;

use super::{
    engine::{Engine, RETRY_PAUSE},
    inbox::Kind,
    keys::{Keys, SHARES},
    report::WorkerLoad,
    retention, scheduler,
    settings::{Settings, Steps},
};
use crate::{
    error::{Error, Result},
    shards::{ShardWorker, Shards, Share},
    task::Task,
};

/// The time that a share gets for its last writes during a hand-over, in addition to the longest
/// step's timeout.
const LAST_WRITES: Duration = Duration::from_secs(30);

/// A worker of a saga. Dropping the worker cancels the steps in progress, and other workers
/// continue those runs.
#[must_use = "the worker stops when this is dropped"]
pub struct Worker {
    shards: ShardWorker,
    engine: Arc<Engine>,
}

impl Worker {
    pub(super) async fn start(client: &Client, settings: Settings, steps: Box<dyn Steps>) -> Result<Self> {
        let Settings { keys, version, session, .. } = &settings;
        let longest = settings.steps.iter().map(|step| step.within).max().unwrap_or_default();
        let shards = Shards::of(client, &keys.name, SHARES).nested(keys.shards(*version), session.clone());
        let shards = shards.grace(longest.saturating_add(LAST_WRITES));
        let engine = Arc::new(Engine::new(client, settings, steps));
        check_rights(&engine).await?;
        fix_format(&engine).await?;
        engine.check_versions().await?;
        let (serving, weighing, feed) = (engine.clone(), engine.clone(), Mutex::new(Weak::new()));
        let shards = shards.run_weighed(
            move |share| serve(serving.clone(), share, shared_feed(&feed, &serving)),
            move |share| weighing.cost_of_move(share),
        );
        shards.ready().await?;
        Ok(Self { shards, engine })
    }

    /// Waits until the worker can't continue, because it lacks a permission.
    /// The caller should then stop the worker, so that other workers take over its runs.
    /// An outage doesn't make this call return. Cancel safe.
    pub async fn failed(&self) -> Error {
        let mut denied = self.engine.denied.subscribe();
        tokio::select! {
            biased;
            error = self.shards.failed() => error,
            Some(error) = async { denied.wait_for(Option::is_some).await.ok()?.clone() } => error,
        }
    }

    /// The error that made the worker wait during the last 20 s, if any, such as an outage or a
    /// full cluster state.
    pub fn trouble(&self) -> Option<Error> {
        self.shards.trouble().or(self.engine.trouble())
    }

    /// The shares that this worker owns. A saga's runs are divided into 64 shares.
    pub fn shares(&self) -> Vec<u32> {
        self.shards.shares()
    }

    /// Counts the calls that this worker is making, and its runs that are waiting or stuck.
    pub fn load(&self) -> WorkerLoad {
        self.engine.load()
    }

    /// Gives running steps the [grace period](crate::Saga::grace) to finish, and hands all runs
    /// over to the other workers.
    pub async fn stop(self) {
        self.engine.stopping.send_replace(true);
        self.shards.stop().await;
    }
}

impl fmt::Debug for Worker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Worker").field("saga", &self.engine.settings.keys.name).field("shares", &self.shares()).finish()
    }
}

/// Checks that the worker may write the saga's keys, so that it doesn't take shares that it can't
/// serve. The check is a transaction whose writes are in the branch that never runs; the cluster
/// checks permissions for both branches.
async fn check_rights(engine: &Engine) -> Result<()> {
    let keys = &engine.settings.keys;
    let all = [Keys::waiting, Keys::run, Keys::done, Keys::ask, Keys::input, Keys::signals].map(|key| key(keys, "~"));
    let txn = all.iter().fold(Txn::new(), |txn, key| txn.otherwise(Op::get(key)).otherwise(Op::delete(key)));
    match engine.client.kv().txn(txn).await {
        // An unknown outcome also proves the permissions, because a member checks them before it
        // proposes a write.
        Ok(_) | Err(ringfence_client::Error::Unknown { .. }) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Stores the record format of this saga version on first use. Fails if the version was already
/// used with the other format, because the data of existing runs then has a different shape.
async fn fix_format(engine: &Engine) -> Result<()> {
    let Settings { keys, version, has_results, .. } = &engine.settings;
    let (kv, mark) = (engine.client.kv(), keys.format(*version));
    if *has_results {
        let is_unused = Txn::new().when(Compare::absent(keys.shards(*version).count()));
        kv.txn(is_unused.then(Op::put(&mark, "2"))).await?;
    }
    if kv.get(&mark).await?.is_some() == *has_results {
        return Ok(());
    }
    let (was, is) = if *has_results { (1, 2) } else { (2, 1) };
    let name = &keys.name;
    let message =
        format!("version {version} of {name:?} was used with format {was}; raise the version to use format {is}");
    Err(Error::Conflict { message })
}

/// Returns the task that watches for requests, and starts the task if necessary. Only shares hold
/// strong references to the task, so a worker without shares has no watch.
fn shared_feed(feed: &Mutex<Weak<Task>>, engine: &Arc<Engine>) -> Arc<Task> {
    let mut feed = feed.lock();
    let task = feed.upgrade().unwrap_or_else(|| Arc::new(Task::spawn(watch_requests(engine.clone()))));
    *feed = Arc::downgrade(&task);
    task
}

async fn watch_requests(engine: Arc<Engine>) {
    let Engine { inbox, client, settings, .. } = &*engine;
    let (new, ask, signal) = (settings.keys.waiting(""), settings.keys.ask(""), settings.keys.all_signals());
    let has_signals = settings.signals().next().is_some();
    let signals = has_signals.then(|| repeat(&engine, || inbox.follow(client, Kind::Signal, &signal)));
    join4(
        repeat(&engine, || inbox.follow(client, Kind::New, &new)),
        repeat(&engine, || inbox.follow(client, Kind::Ask, &ask)),
        OptionFuture::from(signals),
        repeat(&engine, || engine.check_versions()),
    )
    .await;
}

async fn repeat<T, F: Future<Output = Result<T>>>(engine: &Engine, job: impl Fn() -> F) {
    loop {
        if let Err(error) = job().await {
            engine.report(error);
        }
        sleep(RETRY_PAUSE).await;
    }
}

async fn serve(engine: Arc<Engine>, share: Share, _feed: Arc<Task>) {
    tokio::select! {
        biased;
        () = scheduler::run(&engine, &share) => {}
        () = retention::run(&engine), if share.number() == 0 => {}
    }
}
