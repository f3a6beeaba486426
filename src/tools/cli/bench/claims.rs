//! Workloads on locks and elections.

use ringfence_bench::workload::TTL;
use ringfence_client::{Client, Error, LockMode, Session, SessionOptions};
use tokio::time::Instant;

use super::{Dataset, Meter, Workload};

/// How locks are taken.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Locking {
    /// Each client takes its own lock.
    Own,
    /// All clients take the same lock.
    One,
    /// All clients share one semaphore, with half as many permits as clients.
    Permits,
}

impl Locking {
    /// Returns the kind of locking that a workload uses.
    pub fn of(workload: Workload) -> Self {
        match workload {
            Workload::Handoff => Self::One,
            Workload::Semaphore => Self::Permits,
            _ => Self::Own,
        }
    }
}

/// Acquires and releases a lock in a loop. If each client has its own lock, the latency covers both
/// acquiring and releasing. If the lock is contended, the latency covers only acquiring.
pub async fn lock(client: Client, dataset: Dataset, meter: Meter, number: usize, locking: Locking) {
    let name = match locking {
        Locking::Own => dataset.name(&format!("locks/{number}")),
        Locking::One => dataset.name("lock"),
        Locking::Permits => dataset.name("semaphore"),
    };
    let permits = u32::try_from(dataset.clients / 2).unwrap_or(u32::MAX).max(1);
    let mode = if locking == Locking::Permits { LockMode::Semaphore(permits) } else { LockMode::Exclusive };
    let mut session = None;
    while let Some(begun) = meter.next().await {
        let done = once(&client, &name, mode, &mut session, locking != Locking::Own, begun, &meter).await;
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
