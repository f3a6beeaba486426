//! The workloads on ZooKeeper. Keys are nodes, and each connection is a session that the client
//! keeps alive.

mod claims;
mod paths;
mod pool;
mod watching;

use anyhow::{Result, bail};
use ringfence_bench::{Meter, Plan, Progress, Report, Workload, drive, workload::walk};
use zookeeper_client::Client;

use self::paths::{key, path};
pub use self::pool::Pool;
use crate::load::Load;

/// Runs a workload, and deletes what it has written.
pub async fn run(plan: &Plan, workload: Workload, pool: &Pool, show: impl FnMut(&Progress)) -> Result<Report> {
    pool.prepare(workload).await?;
    let load = &pool.load;
    let report = match workload {
        Workload::Put | Workload::Get | Workload::StaleGet | Workload::Mixed => {
            drive(plan, |number, meter| keys(pool.client(number), load.clone(), workload, meter, number), show).await
        }
        Workload::Lock => drive(plan, |number, meter| claims::own_lock(pool.client(number), meter, number), show).await,
        Workload::Handoff | Workload::Elect => {
            let queue = path(if workload == Workload::Elect { "election" } else { "lock" });
            drive(plan, |number, meter| claims::one_lock(pool.client(number), queue.clone(), meter), show).await
        }
        Workload::Semaphore => {
            let permits = (plan.clients / 2).max(1);
            drive(plan, |number, meter| claims::semaphore(pool.client(number), permits, meter), show).await
        }
        Workload::Watch => watching::run(plan, pool, show).await?,
        Workload::Renew | Workload::Hold => bail!("ZooKeeper's client renews its sessions by itself"),
    };
    if !load.keep {
        pool.clear().await?;
    }
    Ok(report)
}

async fn keys(client: Client, load: Load, workload: Workload, meter: Meter, number: usize) {
    for (mixed_writes, number) in walk(number) {
        let Some(begun) = meter.next().await else { return };
        let path = key(&load, number);
        let done = if workload.writes(mixed_writes) {
            client.set_data(&path, &load.value, None).await.map(drop)
        } else if workload == Workload::StaleGet {
            client.get_data(&path).await.map(drop)
        } else {
            // A linearizable read is a sync followed by a read. Pipeline them, since ZooKeeper
            // answers a connection's requests in order.
            let (synced, got) = tokio::join!(client.sync(&path), client.get_data(&path));
            synced.and(got.map(drop))
        };
        meter.ended(begun, done);
    }
}
