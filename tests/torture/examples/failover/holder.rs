//! A lock's holder that dies together with the leader, and the waiter that then gets the lock.

use std::time::{Duration, Instant};

use anyhow::Result;
use ringfence_client::{Client, Session};
use tokio::{runtime::Runtime, task::JoinHandle, time::sleep};

/// etcd grants no shorter lease by default.
pub const TTL: Duration = Duration::from_secs(2);
const LOCK: &str = "failover-held";

/// A held lock with one waiter.
pub struct Contest {
    /// Runs the holder's client. Without it, nothing renews or releases the lock.
    machine: Machine,
    session: Session,
    waiter: JoinHandle<Result<Instant>>,
}

struct Machine(Option<Runtime>);

impl Drop for Machine {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

impl Contest {
    pub async fn begin(endpoints: Vec<String>) -> Result<Self> {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let builder = Client::builder(&endpoints).without_lease_thread();
        let holding = runtime.spawn(async move {
            let client = builder.build()?;
            let session = client.open_session(ringfence_client::SessionOptions::new().ttl(TTL)).await?;
            // A dropped guard would release the lock.
            std::mem::forget(client.lock(LOCK).session(&session).acquire().await?);
            anyhow::Ok(session)
        });
        let machine = Machine(Some(runtime));
        let session = holding.await??;
        let client = Client::connect(endpoints).await?;
        let lock = client.lock(LOCK);
        let waiter = tokio::spawn(async move {
            let guard = lock.acquire().await?;
            let granted = Instant::now();
            guard.release().await?;
            Ok(granted)
        });
        while client.locks().describe(LOCK, 0).await?.waiters.is_empty() && !waiter.is_finished() {
            sleep(Duration::from_millis(10)).await;
        }
        Ok(Self { machine, session, waiter })
    }

    /// Ends the holder just after a renewal, which is the worst moment. The task returns when the
    /// waiter got the lock.
    pub async fn end_holder(self) -> Result<JoinHandle<Result<Instant>>> {
        self.session.renew().await?;
        drop(self.machine);
        Ok(self.waiter)
    }
}
