//! Checks that every kind of operation works after the faults, for new clients at every running
//! server.

use std::time::Duration;

use ringfence_client::{Client, Compare, Error, GetOptions, Op, SessionOptions, Txn, WatchItem, WatchOptions};

use crate::{history::Liveness, testbed::Testbed};

/// The deadline of each attempt.
const DEADLINE: Duration = Duration::from_secs(3);
/// The pause between two attempts.
const PAUSE: Duration = Duration::from_millis(200);
const TTL: Duration = Duration::from_secs(5);

/// Tries each kind of operation at each running server, until the operation succeeds or `bound` has
/// passed.
pub async fn liveness(testbed: &Testbed, bound: Duration) {
    let up: Vec<u64> = testbed.servers().into_iter().filter(|id| testbed.is_up(*id)).collect();
    liveness_at(testbed, &up, bound).await;
}

/// Like [`liveness`], but only at these servers. Other servers may still be cut off.
pub async fn liveness_at(testbed: &Testbed, core: &[u64], bound: Duration) {
    let machines = testbed.clients();
    let mut under_way = Vec::new();
    for (server, machine) in core.iter().zip(machines.iter().cycle()) {
        let (server, testbed_there) = (*server, testbed.clone());
        under_way.push(testbed.spawn_on_client(*machine, async move {
            let trials = Trials { testbed: testbed_there.clone(), server, bound };
            match testbed_there.client(&[server], DEADLINE) {
                Ok(client) => trials.all(&client).await,
                Err(error) => trials.tried("a client", 0, Err(error)),
            }
        }));
    }
    for trial in under_way {
        // The task fails only if it panics, and a panic aborts the simulation anyway.
        drop(trial.await);
    }
}

struct Trials {
    testbed: Testbed,
    server: u64,
    bound: Duration,
}

impl Trials {
    async fn all(&self, client: &Client) {
        let key = &format!("live/{}", self.server);
        let kv = &client.kv();
        self.trial("put", || async { kv.put(key, "put").await.map(drop) }).await;
        self.trial("get", || async { kv.get(key).await.map(drop) }).await;
        self.trial("get, stale", || async { kv.get_with(GetOptions::key(key).stale()).await.map(drop) }).await;
        self.trial("list", || async { kv.get_with(GetOptions::prefix("live/")).await.map(drop) }).await;
        let swap = || Txn::new().when(Compare::exists(key)).then(Op::put(key, "swapped"));
        self.trial("swap", || async { kv.txn(swap()).await.map(drop) }).await;
        let both = || Txn::new().then(Op::put(key, "both")).then(Op::put(format!("{key}/2"), "both"));
        self.trial("put all", || async { kv.txn(both()).await.map(drop) }).await;
        self.trial("watch", || watch(client, key)).await;
        self.trial("delete", || async { kv.delete(key).await.map(drop) }).await;
        self.trial("session", || session(client, key)).await;
        self.trial("lock", || lock(client, key)).await;
        self.trial("semaphore", || semaphore(client, key)).await;
        self.trial("release by force", || taken_away(client, key)).await;
        self.trial("election", || election(client, key)).await;
        self.trial("describe", || async { client.locks().describe(key, 0).await.map(drop) }).await;
        self.trial("members", || async { client.cluster().members().await.map(drop) }).await;
    }

    async fn trial<F>(&self, what: &str, attempt: impl Fn() -> F)
    where
        F: Future<Output = Result<(), Error>>,
    {
        let from = self.testbed.recorder().now();
        let mut last = "no attempt was answered".to_owned();
        let trying = async {
            while let Err(error) = attempt().await {
                last = error.to_string();
                // A pending change of members may have removed the server meanwhile. A removed
                // server needn't serve.
                if self.testbed.is_retired(self.server) {
                    return;
                }
                tokio::time::sleep(PAUSE).await;
            }
        };
        let done = tokio::time::timeout(self.bound, trying).await;
        if !self.testbed.is_retired(self.server) {
            self.tried(what, from, done.map_err(|_| last));
        }
    }

    fn tried(&self, what: &str, from: u64, done: Result<(), String>) {
        let what = format!("{what} at server {}", self.server);
        let recorder = self.testbed.recorder();
        let done_at = done.is_ok().then(|| recorder.now());
        recorder.liveness(Liveness { what, from, done: done_at, last: done.err().unwrap_or_default() });
    }
}

/// Checks that a watch receives a later change.
async fn watch(client: &Client, key: &str) -> Result<(), Error> {
    let mut watcher = client.watch(WatchOptions::key(key)).await?;
    client.kv().put(key, "watched").await?;
    let told = async {
        while !matches!(watcher.next().await.ok_or(Error::Closed)??, WatchItem::Events(_)) {}
        Ok(())
    };
    tokio::time::timeout(DEADLINE, told).await.map_err(|_| late("no event"))?
}

/// Opens a session, makes a numbered write, waits for a renewal, and closes the session.
async fn session(client: &Client, key: &str) -> Result<(), Error> {
    let session = client.open_session(SessionOptions::new().ttl(TTL)).await?;
    session.kv().put(key, "numbered").await?;
    client.sessions().describe(session.id()).await?;
    tokio::time::sleep(TTL / 2).await;
    if session.remaining() > TTL / 2 { session.close().await } else { Err(late("no renewal was acknowledged")) }
}

async fn lock(client: &Client, key: &str) -> Result<(), Error> {
    let lock = client.lock(key).ttl(TTL).wait(DEADLINE);
    lock.run(|lock| async move { lock.kv().put(format!("{key}/fenced"), "x").await.map(drop) }).await
}

/// Checks that an owner learns of a forced release.
async fn taken_away(client: &Client, key: &str) -> Result<(), Error> {
    let name = format!("{key}/taken");
    let guard = client.lock(&name).ttl(2 * DEADLINE).try_acquire().await?;
    let token = guard.token();
    let lost = tokio::time::timeout(DEADLINE, guard.lost());
    let locks = client.locks();
    let (lost, taken) = tokio::join!(lost, locks.force_release(&name, token));
    taken?;
    match lost {
        Ok(_) if !guard.is_valid() => Ok(()),
        _ => Err(late("the owner wasn't told that its lock was taken away")),
    }
}

async fn semaphore(client: &Client, key: &str) -> Result<(), Error> {
    client.lock(format!("{key}/permits")).permits(2).ttl(TTL).try_acquire().await?.release().await
}

async fn election(client: &Client, key: &str) -> Result<(), Error> {
    let latch = client.latch(format!("{key}/election")).ttl(TTL).start();
    tokio::time::timeout(DEADLINE, latch.wait_for_leadership()).await.map_err(|_| late("no leadership"))??;
    latch.proclaim("leader").await?;
    latch.close().await
}

fn late(what: &str) -> Error {
    Error::Timeout { message: what.to_owned() }
}
