//! Ends a world: waits until all activity has stopped, reads all keys, and lets the remaining
//! watchers catch up.

use std::{sync::atomic::Ordering, time::Duration};

use ringfence_client::{Client, Error, GetOptions};

use super::{Workers, keys::seen};
use crate::{history::Seen, testbed::Testbed};

const DEADLINE: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(250);
/// Maximum wait for abandoned sessions to expire: the longest TTL, plus the time by which a change
/// of leader delays expiry.
const EXPIRY_WAIT_MAX: Duration = Duration::from_secs(40);
const SMALL_EXPIRY_WAIT_MAX: Duration = Duration::from_secs(5);
const DRAIN_MAX: Duration = Duration::from_secs(30);
/// The number of keys in one page of the final read.
const PAGE: u32 = 200;

/// Waits until all sessions have ended, records the whole keyspace, lets the remaining watchers
/// catch up, and stops the watchers. Call it last, after [`Workers::finish`] and the liveness
/// check.
pub async fn final_read(workers: &mut Workers) -> Result<(), String> {
    let common = workers.common.clone();
    let revision = record_keyspace(&common.testbed, common.weights.is_small).await?;
    common.last_revision.store(revision.max(1), Ordering::Relaxed);
    let caught_up = async {
        while common.enduring.load(Ordering::Relaxed) > 0 {
            tokio::time::sleep(POLL).await;
        }
    };
    drop(tokio::time::timeout(DRAIN_MAX, caught_up).await);
    common.over.stop();
    workers.join().await;
    Ok(())
}

/// Records all keys once the sessions have ended, and returns the revision of the read.
pub(super) async fn record_keyspace(testbed: &Testbed, is_small: bool) -> Result<u64, String> {
    let machine = testbed.clients().first().copied().ok_or("there are no clients")?;
    let up: Vec<u64> = testbed.servers().into_iter().filter(|id| testbed.is_up(*id)).collect();
    let there = testbed.clone();
    let read = testbed.on_client(machine, async move {
        let client = there.client(&up, DEADLINE)?;
        await_session_ends(&client, if is_small { SMALL_EXPIRY_WAIT_MAX } else { EXPIRY_WAIT_MAX }).await;
        let (found, revision) = whole_keyspace(&client).await?;
        there.recorder().last(found, revision);
        Ok(revision)
    });
    read.await
}

/// Waits until all sessions have ended, at most for `limit`.
async fn await_session_ends(client: &Client, limit: Duration) {
    let waiting = async {
        while !client.sessions().list(0, 1).await.is_ok_and(|page| page.items.is_empty()) {
            tokio::time::sleep(POLL).await;
        }
    };
    // A timeout isn't an error here. The checkers report sessions that should have expired, if such
    // sessions still hold claims.
    drop(tokio::time::timeout(limit, waiting).await);
}

/// Reads all keys linearizably at one revision, including claims, and retries after errors.
///
/// # Errors
/// The error of the last attempt.
pub async fn whole_keyspace(client: &Client) -> Result<(Vec<Seen>, u64), String> {
    let mut last = String::new();
    for _ in 0..20 {
        match all(client).await {
            Ok(read) => return Ok(read),
            Err(error) => last = error.to_string(),
        }
        tokio::time::sleep(POLL).await;
    }
    Err(format!("the keyspace can't be read at the end: {last}"))
}

/// Reads all keys at one revision, page by page.
async fn all(client: &Client) -> Result<(Vec<Seen>, u64), Error> {
    let kv = client.kv();
    let mut page = kv.get_with(GetOptions::prefix("").limit(PAGE)).await?;
    let revision = page.revision;
    let mut found: Vec<Seen> = page.kvs.iter().map(seen).collect();
    while let Some(last) = page.kvs.last().filter(|_| page.more) {
        let from = [&last.key[..], &[0]].concat();
        let options = GetOptions::range(from, [0xff; 1]).limit(PAGE).at_revision(revision);
        page = kv.get_with(options).await?;
        found.extend(page.kvs.iter().map(seen));
    }
    Ok((found, revision))
}
