//! etcd's leases, which correspond to sessions.

use std::time::Duration;

use anyhow::Result;
use etcd_client::{Client, Error, LeaseKeepAliveStream, LeaseKeeper};
use futures::stream::{self, StreamExt, TryStreamExt};
use ringfence_bench::{
    Meter, Plan, Progress, Report, Workload, drive,
    workload::{CALLS_AT_ONCE, TTL},
};
use tokio::{sync::watch, task::JoinHandle, time::Instant};

use super::pool::Pool;

/// The interval of background renewals.
const RENEWED_EVERY: Duration = Duration::from_millis(TTL.as_millis() as u64 / 3);
/// Interval between samples of a lease's age in the `hold` workload.
const SAMPLE_PERIOD: Duration = Duration::from_secs(1);

/// A lease that is renewed as long as this value lives.
pub struct Lease {
    pub id: i64,
    /// When the last acknowledged renewal was sent, or why the lease was lost.
    renewed: watch::Receiver<Result<Instant, String>>,
    renewing: JoinHandle<()>,
}

impl Lease {
    /// Returns the existing lease, or grants a new one.
    pub async fn of(lease: &mut Option<Self>, client: Client) -> Result<&Self, Error> {
        Ok(match lease {
            Some(lease) => lease,
            None => lease.insert(Self::grant(client).await?),
        })
    }

    /// Grants a lease, and starts to renew it.
    pub async fn grant(mut client: Client) -> Result<Self, Error> {
        let id = client.lease_grant(i64::try_from(TTL.as_secs()).unwrap_or(i64::MAX), None).await?.id();
        let mut sent = Instant::now();
        let mut keep_alive = KeepAlive::open(client, id).await?;
        let (report, renewed) = watch::channel(Ok(sent));
        let renewing = tokio::spawn(async move {
            while report.borrow().is_ok() {
                tokio::time::sleep_until(sent + RENEWED_EVERY).await;
                sent = Instant::now();
                let _ = report.send(keep_alive.renew().await.map(|()| sent));
            }
        });
        Ok(Self { id, renewed, renewing })
    }

    /// Revokes the lease, if there is one.
    pub async fn revoke(lease: Option<Self>, mut client: Client) {
        if let Some(lease) = &lease {
            // If this fails, the lease expires.
            let _ = client.lease_revoke(lease.id).await;
        }
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.renewing.abort();
    }
}

/// A lease's keep-alive stream.
struct KeepAlive {
    keeper: LeaseKeeper,
    answers: LeaseKeepAliveStream,
}

impl KeepAlive {
    async fn open(mut client: Client, id: i64) -> Result<Self, Error> {
        let (keeper, answers) = client.lease_keep_alive(id).await?;
        Ok(Self { keeper, answers })
    }

    /// Renews the lease, and waits for the acknowledgement.
    async fn renew(&mut self) -> Result<(), String> {
        self.keeper.keep_alive().await.map_err(|error| error.to_string())?;
        match self.answers.message().await {
            Ok(Some(answer)) if answer.ttl() > 0 => Ok(()),
            Ok(_) => Err("the lease has expired".to_owned()),
            Err(error) => Err(error.to_string()),
        }
    }
}

/// Grants a lease for each client, runs the workload, and revokes the leases. Each lease is renewed
/// from its grant to its revocation, because granting many can take longer than their TTL.
pub async fn run(plan: &Plan, workload: Workload, pool: &Pool, show: impl FnMut(&Progress)) -> Result<Report> {
    let grant = |number| Lease::grant(pool.client(number));
    let leases: Vec<Lease> = stream::iter(0..plan.clients).map(grant).buffered(CALLS_AT_ONCE).try_collect().await?;
    let report = if workload == Workload::Hold {
        drive(plan, |number, meter| hold(leases[number].renewed.clone(), number, meter), show).await
    } else {
        drive(plan, |number, meter| renew(pool.client(number), leases[number].id, meter), show).await
    };
    let revoke = |(number, lease)| Lease::revoke(Some(lease), pool.client(number));
    stream::iter(leases.into_iter().enumerate()).for_each_concurrent(CALLS_AT_ONCE, revoke).await;
    Ok(report)
}

async fn renew(client: Client, id: i64, meter: Meter) {
    let mut lease = match KeepAlive::open(client, id).await {
        Ok(lease) => lease,
        Err(error) => return fail(&meter, error.to_string()).await,
    };
    while let Some(begun) = meter.next().await {
        let done = lease.renew().await;
        let lost = done.is_err();
        meter.ended(begun, done);
        if lost {
            return;
        }
    }
}

/// Measures, each second, the age of the last acknowledged renewal.
async fn hold(renewed: watch::Receiver<Result<Instant, String>>, number: usize, meter: Meter) {
    // Stagger the clients' samples over the interval.
    let mut sample_at = Instant::now() + SAMPLE_PERIOD.mul_f64((number % 1000) as f64 / 1000.0);
    loop {
        tokio::time::sleep_until(sample_at).await;
        if meter.next().await.is_none() {
            return;
        }
        sample_at += SAMPLE_PERIOD;
        let last = renewed.borrow().clone();
        match last {
            Ok(sent) => meter.lasted(sent.elapsed()),
            Err(error) => return fail(&meter, error).await,
        }
    }
}

/// Records a lost lease at the end of the run, so that a loss during the warm-up counts too.
async fn fail(meter: &Meter, error: String) {
    meter.over().await;
    meter.ended(Instant::now(), Err(error));
}
