//! The workload `hold`. Many holders share each connection and each task, so that a million of them
//! leave most of a small machine to the cluster.

use std::{sync::Arc, time::Duration};

use futures::stream::{self, StreamExt, TryStreamExt};
use ringfence_bench::workload::{CALLS_AT_ONCE, TTL};
use ringfence_client::{Client, Error, LockGuard, Session, SessionOptions};
use tokio::time::{Instant, timeout_at};

use super::{BenchArgs, Context, Failure, Meter, Plan, Progress, Report, drive};

/// The number of times in each TTL that a holder is sampled.
const SAMPLES_PER_TTL: u32 = 10;
/// Maximum number of tasks that sample the holders.
const TASKS_MAX: usize = 1000;

/// A session, alone or with its lock.
enum Holder {
    Session(Session),
    Lock(LockGuard),
}

/// Opens the holders, samples them while their clients renew them, and closes them.
pub async fn run(
    context: &Context,
    args: &BenchArgs,
    plan: &Plan,
    clients: &[Client],
    show: impl FnMut(&Progress),
) -> Result<Report, Failure> {
    let ttl = args.ttl.unwrap_or(TTL);
    // An interrupted run's locks stay for their TTL, so each run has its own names.
    let locks = format!("{}held/{}", args.prefix, std::process::id());
    let open = |number: usize| {
        if number > 0 && number.is_multiple_of(1000) {
            context.output.progress_line(&format!("{number} of {} sessions are open", plan.clients));
        }
        // A client renews sessions of about the same age together. Filling one client after the
        // other keeps the clients from all renewing at the same moment.
        let client = &clients[number * clients.len() / plan.clients];
        Holder::open(client, ttl, args.locks.then(|| format!("{locks}/{number:07}")))
    };
    let holders: Vec<Holder> = stream::iter(0..plan.clients).map(open).buffered(CALLS_AT_ONCE).try_collect().await?;
    let holders = Arc::new(holders);
    let (tasks, period) = (plan.clients.min(TASKS_MAX), ttl / SAMPLES_PER_TTL);
    let task = |number: usize, meter| {
        let holders = holders.clone();
        let first = Instant::now() + period.mul_f64(number as f64 / TASKS_MAX as f64);
        async move { sample(holders.iter().skip(number).step_by(tasks).collect(), first, period, &meter).await }
    };
    // A rate would limit only the sampling, not the renewals.
    let report = drive(&Plan { clients: tasks, rate: None, ..plan.clone() }, task, show).await;
    let holders = Arc::into_inner(holders).unwrap_or_default();
    stream::iter(holders).for_each_concurrent(CALLS_AT_ONCE, Holder::close).await;
    Ok(Report { clients: plan.clients, ..report })
}

/// Records the age of each holder's last renewal once in each period, and each loss once.
async fn sample(mut holders: Vec<&Holder>, mut due: Instant, period: Duration, meter: &Meter) {
    loop {
        // The end of the run cuts the last period short, and its sample finds the last losses.
        let _ = timeout_at(due, meter.over()).await;
        let mut kept = Vec::with_capacity(holders.len());
        for holder in holders {
            match holder.age() {
                Some(age) => {
                    meter.lasted(age);
                    kept.push(holder);
                }
                None => meter.failed(holder.loss().await),
            }
        }
        holders = kept;
        if meter.next().await.is_none() {
            return;
        }
        due += period;
    }
}

impl Holder {
    async fn open(client: &Client, ttl: Duration, lock: Option<String>) -> Result<Self, Error> {
        match lock {
            Some(name) => client.lock(name).ttl(ttl).try_acquire().await.map(Self::Lock),
            None => client.open_session(SessionOptions::new().ttl(ttl)).await.map(Self::Session),
        }
    }

    /// Returns the time since the last acknowledged renewal was sent, or `None` after a loss.
    fn age(&self) -> Option<Duration> {
        let (session, remaining) = match self {
            Self::Session(session) => (session, session.remaining()),
            Self::Lock(lock) => (lock.session(), lock.remaining()),
        };
        // The client counts its lease as 99 % of the TTL from that send.
        (!remaining.is_zero()).then(|| session.ttl().mul_f64(0.99).saturating_sub(remaining))
    }

    /// Says how the session or the lock was lost.
    async fn loss(&self) -> String {
        match self {
            Self::Session(session) => format!("a session has ended: {:?}", session.lost().await),
            Self::Lock(lock) => format!("a lock was lost: {}", lock.lost().await),
        }
    }

    /// Ignores errors: a loss is already in the report, and a session that stays open expires.
    async fn close(self) {
        match self {
            Self::Session(session) => drop(session.close().await),
            Self::Lock(lock) => drop(lock.release().await),
        }
    }
}
