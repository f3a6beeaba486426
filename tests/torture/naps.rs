//! The servers' threads sleep at random instants, while clients write large transactions. A member
//! applies an entry in several steps, and no client may see a state between them.

use std::{
    collections::BTreeMap,
    fs,
    path::PathBuf,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use futures::{TryFutureExt, channel::mpsc, future::try_join_all};
use ringfence_client::{Client, GetOptions, Op, Txn, WatchItem, WatchOptions};
use ringfence_cluster::Cluster;
use ringfence_proto::v1::{
    Consistency, RangeRequest, WatchCreate, WatchProgressRequest, WatchRequest, kv_client::KvClient,
    watch_client::WatchClient, watch_request::Request, watch_response::Response,
};
use tokio::{
    time::{sleep, timeout},
    try_join,
};

/// The most operations that a transaction may have.
const KEYS: usize = 128;
const PREFIX: &str = "batch/";
const WRITERS: usize = 4;
/// A client that still waits this long after the run has missed a wake-up.
const PATIENCE: Duration = Duration::from_secs(60);
/// The readers pause, so that the servers spend most of their time on the writes.
const PAUSE: Duration = Duration::from_millis(10);

/// The configuration of a run with naps.
#[derive(Debug)]
pub struct Naps {
    /// How long the clients work.
    pub time: Duration,
    /// The working directory.
    pub directory: PathBuf,
    /// The server's program.
    pub program: PathBuf,
    /// The library that puts threads to sleep.
    pub library: PathBuf,
}

impl Naps {
    /// Runs three servers and their clients, and returns the figures.
    ///
    /// # Errors
    /// If the setup or a call fails, or a client sees a broken promise.
    pub async fn run(&self) -> Result<String> {
        let tally = self.directory.join("naps");
        fs::write(&tally, "")?;
        let builder = Cluster::builder().several_workers().nodes(3).directory(self.directory.join("cluster"));
        let builder = builder
            .binary(&self.program)
            // Elections would only take time from the races.
            .setting("election_timeout_ms_min", 4000)
            .setting("election_timeout_ms_max", 5000)
            .environment("LD_PRELOAD", &self.library.to_string_lossy())
            .environment("TORTURE_NAPS", &tally.to_string_lossy());
        let cluster = builder.start().await?;
        let client = cluster.client_builder().build()?;
        client.kv().txn(batch()).await?;

        let end = Instant::now() + self.time;
        let total = |counts: Vec<u64>| counts.iter().sum::<u64>();
        let writers = try_join_all((0..WRITERS).map(|_| write(&client, end))).map_ok(total);
        let askers = try_join_all(cluster.endpoints().into_iter().map(|at| ask_progress(at, end))).map_ok(total);
        let holders = try_join_all((0..2).map(|_| hold(&client, end))).map_ok(total);
        let all = async { try_join!(writers, askers, holders, list(&client, end), follow(&client, end)) };
        let (writes, reports, holds, lists, events) =
            timeout(self.time + PATIENCE, all).await.context("a client got no answer")??;

        let naps = fs::metadata(tally)?.len();
        let figures = format!(
            "{naps} naps, {writes} transactions, {events} events, {lists} lists, {reports} progress reports, {holds} holds"
        );
        ensure!(![naps, writes, events, lists, reports, holds].contains(&0), "too little happened: {figures}");
        Ok(figures)
    }
}

fn batch() -> Txn {
    (0..KEYS).fold(Txn::new(), |txn, key| txn.then(Op::put(format!("{PREFIX}{key}"), "value")))
}

/// Repeats `step` until `end`, and returns how often.
async fn repeat(end: Instant, mut step: impl AsyncFnMut() -> Result<()>) -> Result<u64> {
    let mut count = 0;
    while Instant::now() < end {
        step().await?;
        count += 1;
    }
    Ok(count)
}

/// A read shows each acknowledged write.
async fn write(client: &Client, end: Instant) -> Result<u64> {
    let step = async || {
        let written = client.kv().txn(batch()).await?.revision;
        let read = client.kv().get(format!("{PREFIX}0")).await?.context("a key is missing")?.mod_revision;
        ensure!(read >= written, "a read showed revision {read} after the write of {written}");
        Ok(())
    };
    repeat(end, step).await
}

/// A list shows only whole transactions.
async fn list(client: &Client, end: Instant) -> Result<u64> {
    let step = async || {
        sleep(PAUSE).await;
        let keys = client.kv().get_with(GetOptions::prefix(PREFIX)).await?.kvs;
        let is_whole = keys.len() == KEYS && keys.iter().all(|key| key.mod_revision == keys[0].mod_revision);
        ensure!(is_whole, "a list showed a part of a transaction: {keys:?}");
        Ok(())
    };
    repeat(end, step).await
}

/// Each waiter gets the lock, and no other holder writes meanwhile.
async fn hold(client: &Client, end: Instant) -> Result<u64> {
    let step = async || {
        let guard = client.lock("lock").ttl(PATIENCE).acquire().await?;
        let written = client.kv().put("guarded", "value").await?.revision;
        let read = client.kv().get("guarded").await?.context("a key is missing")?.mod_revision;
        ensure!(read == written, "two holders wrote the revisions {written} and {read}");
        guard.release().await?;
        Ok(())
    };
    repeat(end, step).await
}

/// A watch gets each version of each key once, in order, also if it keeps resuming.
async fn follow(client: &Client, end: Instant) -> Result<u64> {
    let mut versions = BTreeMap::new();
    let mut next = 1;
    let step = async || {
        let mut watcher = client.watch(WatchOptions::prefix(PREFIX).from_revision(next)).await?;
        let written = client.kv().txn(batch()).await?.revision;
        while next <= written {
            let WatchItem::Events(events) = watcher.next().await.context("the watch ended")?? else { continue };
            for key in events.into_iter().map(|event| event.kv) {
                let before = versions.insert(key.key.clone(), key.version).unwrap_or(0);
                ensure!(key.version == before + 1, "a watch got {key:?} after version {before}");
                next = key.mod_revision + 1;
            }
        }
        Ok(())
    };
    repeat(end, step).await?;
    Ok(versions.values().sum())
}

/// A quiet watch's progress never trails what the same member has shown.
async fn ask_progress(endpoint: String, end: Instant) -> Result<u64> {
    let mut kv = KvClient::connect(endpoint.clone()).await?;
    let (sender, requests) = mpsc::unbounded();
    let send = |request| sender.unbounded_send(WatchRequest { request: Some(request) });
    let quiet = WatchCreate { watch_id: 1, key: "quiet".into(), progress_interval_ms: 3_600_000, ..Default::default() };
    send(Request::Create(quiet))?;
    let mut responses = WatchClient::connect(endpoint).await?.watch(requests).await?.into_inner();
    responses.message().await?;
    let step = async || {
        sleep(PAUSE).await;
        let read = RangeRequest { key: "quiet".into(), consistency: Consistency::Stale.into(), ..Default::default() };
        let shown = kv.range(read).await?.into_inner().header.context("an answer has no header")?.revision;
        send(Request::Progress(WatchProgressRequest {}))?;
        match responses.message().await?.and_then(|message| message.response) {
            Some(Response::Progress(progress)) if progress.revision >= shown => Ok(()),
            other => bail!("after a read at revision {shown}, a watch answered {other:?}"),
        }
    };
    repeat(end, step).await
}
