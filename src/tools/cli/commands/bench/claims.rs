//! Workloads on locks and elections.

use ringfence_bench::workload::TTL;
use ringfence_client::{Client, Error, LockMode, Session, SessionOptions};
use tokio::time::Instant;

use super::{Dataset, Meter, Workload};

/// Acquires and releases a lock in a loop. If each client has its own lock, the latency covers both
/// acquiring and releasing. If the lock is contended, the latency covers only acquiring.
pub async fn lock(client: Client, dataset: Dataset, meter: Meter, number: usize, workload: Workload) {
    let permits = u32::try_from(dataset.clients / 2).unwrap_or(u32::MAX).max(1);
    let (name, mode) = match workload {
        Workload::Handoff => (dataset.name("lock"), LockMode::Exclusive),
        Workload::Semaphore => (dataset.name("semaphore"), LockMode::Semaphore(permits)),
        _ => (dataset.name(&format!("locks/{number}")), LockMode::Exclusive),
    };
    let mut session = None;
    while let Some(begun) = meter.next().await {
        let done = once(&client, &name, mode, &mut session, workload != Workload::Lock, begun, &meter).await;
        if let Err(error) = done {
            // The session may have ended, so the next iteration opens a new session.
            session = None;
            meter.ended(begun, Err(error));
        }
    }
    if let Some(session) = session {
        let _ = session.close().await;
    }
}

async fn once(
    client: &Client,
    name: &str,
    mode: LockMode,
    session: &mut Option<Session>,
    wait_alone: bool,
    begun: Instant,
    meter: &Meter,
) -> Result<(), Error> {
    let session = match session {
        Some(session) => session,
        None => session.insert(client.open_session(SessionOptions::new().ttl(TTL)).await?),
    };
    let guard = client.lock(name).mode(mode).session(session).acquire().await?;
    if wait_alone {
        meter.arrived(begun);
        return guard.release().await;
    }
    guard.release().await?;
    meter.arrived(begun);
    Ok(())
}

/// In a loop, campaigns until this client is the leader, and then resigns.
pub async fn elect(client: Client, dataset: Dataset, meter: Meter) {
    while let Some(begun) = meter.next().await {
        let latch = client.latch(dataset.name("election")).ttl(TTL).start();
        let won = latch.wait_for_leadership().await;
        meter.ended(begun, won.map(drop));
        // If closing fails, the claim expires with its session.
        let _ = latch.close().await;
    }
}
