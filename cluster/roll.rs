//! A rolling restart: restarts the nodes one at a time, as in an upgrade. Meanwhile a client writes
//! keys and holds a lock.
//!
//! A node restarts only if all nodes are healthy, so that the remaining nodes always form a
//! majority. The leader restarts last, after it has transferred its leadership. A final check
//! confirms that every acknowledged write is present, and that the client still holds the lock with
//! the same claim.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use ringfence_client::{Client, DeleteOptions, Error, GetOptions, SessionOptions};
use tokio::{task::JoinHandle, time::Instant};

use crate::{cluster::Cluster, error::ClusterError, process::Condition, times};

/// The prefix of the keys that the client writes. They are deleted after the rolling restart.
const PREFIX: &str = "ringfence-roll/writes/";
/// The lock that the client holds during the restarts.
const LOCK: &str = "ringfence-roll/lock";
const KEYS: u64 = 100;
/// Pause between two writes.
const PACE: Duration = Duration::from_millis(1);
/// TTL of the session that holds the lock. The TTL is shorter than most restarts, so the lock
/// survives only if renewals keep working.
const TTL: Duration = Duration::from_secs(5);
/// Number of entries by which a node may lag and still count as healthy. Some lag is normal,
/// because writes continue during the health check.
const LAG: u64 = 100;
/// How long the client keeps writing after a node is back, so that the measured latencies include
/// the effect of the node rejoining the cluster.
const SETTLES: Duration = Duration::from_millis(500);

/// The result of restarting one node.
#[derive(Clone, Debug)]
pub struct Step {
    /// The node.
    pub node: u64,
    /// Whether the node was the leader just before its restart.
    pub led: bool,
    /// Time from the stop request until the node followed a leader again and had all committed
    /// entries.
    pub away: Duration,
    /// Latencies of the client's writes during the restart, shortest first.
    pub writes: Vec<Duration>,
}

impl Step {
    /// The write latency at this quantile, given in thousandths.
    pub fn within(&self, permille: usize) -> Duration {
        times::within(&self.writes, permille)
    }
}

/// Restarts every node, and calls `on_step` after each restart.
///
/// # Errors
/// - [`ClusterError::NotWhole`] if a node is unhealthy at the start. Nothing is restarted then.
/// - The errors of [`Cluster::restart`].
/// - [`ClusterError::Client`] if the monitoring client fails.
/// - [`ClusterError::Broken`] if the client lost its lock or an acknowledged write.
pub async fn roll(cluster: &Cluster, mut on_step: impl FnMut(&Step)) -> Result<(), ClusterError> {
    await_whole(cluster).await?;
    let client = cluster.client_builder().build().map_err(failed)?;
    let session = client.open_session(SessionOptions::new().ttl(TTL)).await.map_err(failed)?;
    let guard = client.lock(LOCK).session(&session).acquire().await.map_err(failed)?;
    // Delete the keys that an interrupted rolling restart left behind.
    client.kv().delete_with(DeleteOptions::prefix(PREFIX)).await.map_err(failed)?;
    let writer = Writer::start(client.clone());
    let mut left: Vec<u64> = cluster.nodes().iter().map(crate::Node::id).collect();
    while !left.is_empty() {
        let leader = cluster.leader().await?;
        let place = left.iter().position(|id| *id != leader).unwrap_or(0);
        let node = left.remove(place);
        writer.turn();
        let begun = Instant::now();
        cluster.restart(node).await?;
        cluster.until("all nodes have applied the committed entries", cluster.nodes(), || whole(cluster)).await?;
        let away = begun.elapsed();
        tokio::time::sleep(SETTLES).await;
        on_step(&Step { node, led: node == leader, away, writes: writer.turn() });
    }
    writer.check(&client).await?;
    let validation = client.locks().validate(LOCK, guard.token()).await.map_err(failed)?;
    if !guard.is_valid() || !validation.owner {
        return Err(ClusterError::Broken { what: "a held lock was lost".to_owned() });
    }
    guard.release().await.map_err(failed)?;
    session.close().await.map_err(failed)
}

/// Waits until all nodes are healthy. Waiting makes sense, since an election, a lagging node or a
/// stalled disk is usually temporary. Fails at once if a node isn't running.
async fn await_whole(cluster: &Cluster) -> Result<(), ClusterError> {
    all_run(cluster).map_err(|why| ClusterError::NotWhole { why })?;
    match cluster.until("all nodes are healthy", cluster.nodes(), || whole(cluster)).await {
        Err(ClusterError::TimedOut { last, .. }) => Err(ClusterError::NotWhole { why: last }),
        other => other,
    }
}

/// Returns the first node, if all nodes run.
fn all_run(cluster: &Cluster) -> Result<&crate::Node, String> {
    let first = cluster.nodes().first().ok_or("there are no nodes")?;
    let stopped = cluster.nodes().iter().find(|node| node.condition() != Condition::Running);
    stopped.map_or(Ok(first), |node| Err(format!("node {} doesn't run", node.id())))
}

/// Checks that all nodes run, follow one leader, and have the committed entries.
async fn whole(cluster: &Cluster) -> Result<(), String> {
    let first = all_run(cluster)?;
    let members = cluster.status(first.id()).await.map_err(|error| error.to_string())?.members;
    let committed = members.iter().map(|member| member.committed_index).max().unwrap_or(0);
    let leader = members.first().map_or(0, |member| member.leader);
    for member in &members {
        let id = member.member.as_ref().map_or(0, |member| member.node_id);
        if !member.reachable {
            return Err(format!("node {id} can't be reached: {}", member.error));
        }
        if member.leader == 0 || member.leader != leader {
            return Err(format!("node {id} follows {}, another follows {leader}", member.leader));
        }
        if member.disk_full {
            return Err(format!("the disk of node {id} is full"));
        }
        if member.disk_stalled {
            return Err(format!("the disk of node {id} stalls"));
        }
        // Allow a lag of `LAG`, because more entries are committed while the nodes are being
        // queried.
        if member.applied_index.saturating_add(LAG) < committed {
            return Err(format!("node {id} has applied {} of {committed} entries", member.applied_index));
        }
    }
    Ok(())
}

fn failed(error: Error) -> ClusterError {
    ClusterError::Client { message: error.to_string() }
}

/// Writes keys one after another, and remembers which writes were acknowledged.
struct Writer {
    seen: Arc<Mutex<Seen>>,
    writing: JoinHandle<()>,
}

/// The values that a key may hold.
#[derive(Debug, Default)]
struct Held {
    /// The value of the newest acknowledged write.
    acknowledged: Option<u64>,
    /// The values of writes with an unknown outcome, which may take effect late.
    unknown: Vec<u64>,
}

impl Held {
    fn may_be(&self, number: Option<u64>) -> bool {
        number == self.acknowledged || number.is_some_and(|number| self.unknown.contains(&number))
    }
}

#[derive(Default)]
struct Seen {
    keys: BTreeMap<u64, Held>,
    /// The latency of each write since the last call of `Writer::turn`.
    took: Vec<Duration>,
}

impl Seen {
    fn ended(&mut self, key: u64, number: u64, took: Duration, acknowledged: bool) {
        self.took.push(took);
        if acknowledged {
            let held = self.keys.entry(key).or_default();
            held.unknown.retain(|other| *other != number);
            held.acknowledged = Some(number);
        }
    }
}

impl Writer {
    fn start(client: Client) -> Self {
        let seen = Arc::<Mutex<Seen>>::default();
        let noting = seen.clone();
        let writing = tokio::spawn(async move {
            for number in 0.. {
                let (key, begun) = (number % KEYS, Instant::now());
                // Record the write before sending it, because the task may be aborted at any time.
                lock(&noting).keys.entry(key).or_default().unknown.push(number);
                let done = client.kv().put(format!("{PREFIX}{key}"), number.to_string()).await;
                lock(&noting).ended(key, number, begun.elapsed(), done.is_ok());
                tokio::time::sleep(PACE).await;
            }
        });
        Self { seen, writing }
    }

    /// Returns the latencies since the last call, shortest first.
    fn turn(&self) -> Vec<Duration> {
        let mut took = std::mem::take(&mut lock(&self.seen).took);
        took.sort_unstable();
        took
    }

    /// Stops writing, checks the value of every key, and deletes the keys.
    async fn check(mut self, client: &Client) -> Result<(), ClusterError> {
        self.writing.abort();
        let _ = (&mut self.writing).await;
        let keys = std::mem::take(&mut lock(&self.seen).keys);
        let written = client.kv().get_with(GetOptions::prefix(PREFIX)).await.map_err(failed)?;
        for (key, held) in keys {
            let name = format!("{PREFIX}{key}");
            let found = written.kvs.iter().find(|found| found.key == name);
            let holds = found.and_then(|found| std::str::from_utf8(&found.value).ok()?.parse().ok());
            if !held.may_be(holds) {
                return Err(ClusterError::Broken { what: format!("{name} holds {holds:?} instead of {held:?}") });
            }
        }
        client.kv().delete_with(DeleteOptions::prefix(PREFIX)).await.map_err(failed)?;
        Ok(())
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.writing.abort();
    }
}

fn lock(seen: &Mutex<Seen>) -> MutexGuard<'_, Seen> {
    seen.lock().unwrap_or_else(PoisonError::into_inner)
}
