//! Locks, elections and semaphores, built with ZooKeeper's usual recipes: clients form a queue of
//! sequential nodes, and the nodes at the front are the owners.

use ringfence_bench::{Meter, workload::PREFIX};
use tokio::time::Instant;
use zookeeper_client::{Acls, Client, CreateMode, CreateOptions, Error};

use super::paths::path;

/// Options for a node in the queue. Such a node is deleted when its session ends.
const EPHEMERAL_SEQUENTIAL: CreateOptions<'static> = CreateMode::EphemeralSequential.with_acls(Acls::anyone_all());
/// The prefix of the names of the nodes in a queue.
const NAME: &str = "claim-";

/// Takes and releases an uncontended lock in a loop. The latency includes the release.
pub async fn own_lock(client: Client, meter: Meter, number: usize) {
    let queue = path(&format!("locks/{number}"));
    while let Some(begun) = meter.next().await {
        let done = async {
            let mine = enqueue(&client, &queue).await?;
            wait_for_first(&client, &queue, &mine).await?;
            leave(&client, &queue, &mine).await
        };
        meter.ended(begun, done.await);
    }
}

/// Takes and releases a contended lock, and measures the wait. An election works the same way.
pub async fn one_lock(client: Client, queue: String, meter: Meter) {
    while let Some(begun) = meter.next().await {
        let done = async {
            let mine = enqueue(&client, &queue).await?;
            wait_for_first(&client, &queue, &mine).await?;
            meter.arrived(begun);
            leave(&client, &queue, &mine).await
        };
        failed(done.await, begun, &meter);
    }
}

/// Takes and releases one of `permits` permits. Measures the wait.
pub async fn semaphore(client: Client, permits: usize, meter: Meter) {
    let queue = format!("/{PREFIX}semaphore");
    while let Some(begun) = meter.next().await {
        let done = async {
            let mine = enqueue(&client, &queue).await?;
            wait_for_one_of(&client, &queue, &mine, permits).await?;
            meter.arrived(begun);
            leave(&client, &queue, &mine).await
        };
        failed(done.await, begun, &meter);
    }
}

/// Records the error, if there is one. Does nothing on success, because the caller already recorded
/// the success when the lock was granted.
fn failed(done: Result<(), Error>, begun: Instant, meter: &Meter) {
    if let Err(error) = done {
        meter.ended(begun, Err(error));
    }
}

/// Joins the queue, and returns the new node's name.
async fn enqueue(client: &Client, queue: &str) -> Result<String, Error> {
    let (_, sequence) = client.create(&format!("{queue}/{NAME}"), b"", &EPHEMERAL_SEQUENTIAL).await?;
    Ok(format!("{NAME}{sequence}"))
}

async fn leave(client: &Client, queue: &str, mine: &str) -> Result<(), Error> {
    client.delete(&format!("{queue}/{mine}"), None).await
}

/// Waits until the node `mine` is first in the queue. Watches only the preceding node, so a release
/// wakes only one client.
async fn wait_for_first(client: &Client, queue: &str, mine: &str) -> Result<(), Error> {
    loop {
        let children = sorted(client.list_children(queue).await?);
        let Some(before) = children.iter().take_while(|name| *name != mine).last() else { return Ok(()) };
        match client.get_and_watch_data(&format!("{queue}/{before}")).await {
            Ok((_, _, watcher)) => drop(watcher.changed().await),
            Err(Error::NoNode) => {}
            Err(error) => return Err(error),
        }
    }
}

/// Waits until the node `mine` has a permit. Watches the whole queue, since any earlier node may
/// leave.
async fn wait_for_one_of(client: &Client, queue: &str, mine: &str, permits: usize) -> Result<(), Error> {
    loop {
        let (children, _, watcher) = client.get_and_watch_children(queue).await?;
        if sorted(children).iter().take(permits).any(|name| name == mine) {
            return Ok(());
        }
        watcher.changed().await;
    }
}

fn sorted(mut children: Vec<String>) -> Vec<String> {
    children.sort_unstable();
    children
}
