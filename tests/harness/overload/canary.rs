//! The canary, an ordinary client that runs beside the load. It holds a session, and keeps locking,
//! writing and reading.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle},
    time::Duration,
};

use anyhow::bail;
use ringfence_client::{Client, Session, SessionOptions};
use ringfence_cluster::{Cluster, times};
use tokio::{runtime::Builder, time::Instant};

/// The canary opens one session for its lock, and its client another to number the plain writes.
pub const SESSIONS: u64 = 2;
/// The session's TTL, which is also the deadline of each call.
const TTL: Duration = Duration::from_secs(5);
/// The pause between two rounds.
const PACE: Duration = Duration::from_millis(5);

/// How long calls took.
#[derive(Debug, Default)]
pub struct Times(Vec<Duration>);

impl Times {
    /// The nearest-rank percentile, in milliseconds; 0 if there were no calls.
    #[must_use]
    pub fn ms(&self, percent: usize) -> f64 {
        let mut sorted = self.0.clone();
        sorted.sort_unstable();
        times::ms(times::within(&sorted, percent * 10))
    }

    /// The number of calls.
    #[must_use]
    pub fn count(&self) -> usize {
        self.0.len()
    }
}

/// The latencies that the canary saw.
#[derive(Debug, Default)]
pub struct Seen {
    /// Taking and releasing an uncontended lock.
    pub locks: Times,
    /// Puts, including failed ones.
    pub writes: Times,
    /// Linearizable gets, including failed ones.
    pub reads: Times,
}

/// A running canary.
pub struct Canary {
    end: Arc<AtomicBool>,
    work: JoinHandle<anyhow::Result<(Seen, Vec<String>)>>,
}

impl Canary {
    /// Starts the canary.
    ///
    /// # Errors
    /// If its thread can't be started.
    pub fn start(cluster: &Cluster) -> anyhow::Result<Self> {
        let end = Arc::<AtomicBool>::default();
        let work = work(cluster.client_builder().deadline(TTL).build()?, end.clone());
        // The canary gets its own runtime, so that the load's tasks can't delay it.
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let work = thread::Builder::new().name("canary".to_owned()).spawn(move || runtime.block_on(work))?;
        Ok(Self { end, work })
    }

    /// Stops the canary. Returns its latencies and the requirements that the cluster violated.
    ///
    /// # Errors
    /// If it couldn't even open its session.
    pub async fn end(self) -> anyhow::Result<(Seen, Vec<String>)> {
        self.end.store(true, Ordering::Relaxed);
        let ended = tokio::task::spawn_blocking(|| self.work.join()).await?;
        ended.unwrap_or_else(|_| bail!("the canary client panicked"))
    }
}

async fn work(client: Client, end: Arc<AtomicBool>) -> anyhow::Result<(Seen, Vec<String>)> {
    let session = client.open_session(SessionOptions::new().ttl(TTL)).await?;
    let ((locks, mut broken), (writes, reads)) = tokio::join!(locking(&client, &session, &end), using(&client, &end));
    if locks.count() == 0 {
        broken.push("the canary client never got its lock".to_owned());
    }
    // Ignore a failure to close: a lost session has already been reported.
    drop(session.close().await);
    Ok((Seen { locks, writes, reads }, broken))
}

/// Takes and releases a lock in a loop. Under any load, this must succeed.
async fn locking(client: &Client, session: &Session, end: &AtomicBool) -> (Times, Vec<String>) {
    let (mut times, mut broken) = (Times::default(), Vec::new());
    while !end.load(Ordering::Relaxed) {
        let begun = Instant::now();
        let lock = client.lock("overload/witness").session(session).wait(TTL);
        let done = async { lock.acquire().await?.release().await };
        match done.await {
            Ok(()) => times.0.push(begun.elapsed()),
            Err(error) => broken.push(format!("a lock within {} s: {error}", TTL.as_secs())),
        }
        if !session.is_valid() {
            broken.push("a session was lost although its client was alive".to_owned());
        }
        // Stop after three failures, since more reports would add nothing.
        if broken.len() >= 3 {
            break;
        }
        tokio::time::sleep(PACE).await;
    }
    (times, broken)
}

/// Writes and reads in a loop. These calls compete with the load, so they may fail.
async fn using(client: &Client, end: &AtomicBool) -> (Times, Times) {
    let (mut writes, mut reads) = (Times::default(), Times::default());
    while !end.load(Ordering::Relaxed) {
        let begun = Instant::now();
        drop(client.kv().put("overload/witness/key", "value").await);
        writes.0.push(begun.elapsed());
        let begun = Instant::now();
        drop(client.kv().get("overload/witness/key").await);
        reads.0.push(begun.elapsed());
        tokio::time::sleep(PACE).await;
    }
    (writes, reads)
}
