//! The workloads on etcd.

mod claims;
mod leases;
pub mod logins;
mod pool;
mod watching;

use anyhow::{Result, bail};
use etcd_client::{Client, DeleteOptions, GetOptions};
use ringfence_bench::{
    Meter, Plan, Progress, Report, Workload, drive,
    workload::{PREFIX, walk},
};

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
        Workload::Lock | Workload::Handoff => {
            let own = workload == Workload::Lock;
            drive(plan, |number, meter| claims::locks(pool.client(number), own, meter, number), show).await
        }
        Workload::Elect => drive(plan, |number, meter| claims::elect(pool.client(number), meter), show).await,
        Workload::Watch => watching::run(plan, pool, show).await?,
        Workload::Renew | Workload::Hold => leases::run(plan, workload, pool, show).await?,
        Workload::Semaphore => bail!("etcd has no semaphore"),
    };
    if !load.keep {
        let prefix = Some(DeleteOptions::new().with_prefix());
        pool.client(0).delete(PREFIX, prefix).await?;
    }
    Ok(report)
}

async fn keys(mut client: Client, load: Load, workload: Workload, meter: Meter, number: usize) {
    for (mixed_writes, number) in walk(number) {
        let Some(begun) = meter.next().await else { return };
        let done = if workload.writes(mixed_writes) {
            client.put(load.key(number), load.value.clone(), None).await.map(drop)
        } else {
            let stale = (workload == Workload::StaleGet).then(|| GetOptions::new().with_serializable());
            client.get(load.key(number), stale).await.map(drop)
        };
        meter.ended(begun, done);
    }
}
