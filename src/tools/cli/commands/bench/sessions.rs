//! Workloads on sessions.

use std::time::Duration;

use futures::stream::{self, StreamExt, TryStreamExt};
use ringfence_bench::workload::{CALLS_AT_ONCE, TTL};
use ringfence_client::{Client, Session, SessionOptions};
use tokio::time::Instant;

use super::{Failure, Meter, Plan, Progress, Report, Workload, drive};

/// In the `hold` workload, the interval between samples of how long ago a session was last renewed.
const SAMPLE_PERIOD: Duration = Duration::from_secs(1);

/// Opens a session for each client, runs the `renew` or `hold` workload, and closes the sessions.
pub async fn run(
    plan: &Plan,
    workload: Workload,
    client: impl Fn(usize) -> Client,
    show: impl FnMut(&Progress),
) -> Result<Report, Failure> {
    let open = |number| {
        let client = client(number);
        async move { client.open_session(SessionOptions::new().ttl(TTL)).await }
    };
    let sessions: Vec<Session> = stream::iter(0..plan.clients).map(open).buffered(CALLS_AT_ONCE).try_collect().await?;
    let worker = |number: usize, meter| {
        let session = sessions[number].clone();
        async move {
            match workload {
                Workload::Hold => hold(&session, number, &meter).await,
                _ => renew(&session, &meter).await,
            }
        }
    };
    // `--rate` applies only to `renew`. In `hold`, a rate would limit only the sampling, not the
    // renewals.
    let rate = plan.rate.filter(|_| workload == Workload::Renew);
    let report = drive(&Plan { rate, ..plan.clone() }, worker, show).await;
    // Ignore errors: a lost session is already in the report, and a session that fails to close
    // expires by itself.
    stream::iter(&sessions).for_each_concurrent(CALLS_AT_ONCE, async |session| drop(session.close().await)).await;
    Ok(report)
}

async fn renew(session: &Session, meter: &Meter) {
    while let Some(begun) = meter.next().await {
        let done = session.renew().await;
        let lost = done.is_err();
        meter.ended(begun, done);
        if lost {
            return;
        }
    }
}

/// Samples the age of a session's last renewal at a fixed interval. Each client needs only one
/// timer, so that even 100 000 clients take little CPU time away from the cluster.
async fn hold(session: &Session, number: usize, meter: &Meter) {
    // Stagger the clients' checks.
    let mut sample_at = Instant::now() + SAMPLE_PERIOD.mul_f64((number % 1000) as f64 / 1000.0);
    loop {
        tokio::time::sleep_until(sample_at).await;
        let Some(now) = meter.next().await else { return };
        if !session.is_valid() {
            let how = session.lost().await;
            return meter.ended(now, Err(format!("a session has ended: {how:?}")));
        }
        meter.lasted(age(session));
        sample_at += SAMPLE_PERIOD;
    }
}

/// Returns the time since the last acknowledged renewal was sent. The client counts its lease as 99
/// % of the TTL from that send, so the result is 99 % of the TTL minus the remaining lease.
fn age(session: &Session) -> Duration {
    session.ttl().mul_f64(0.99).saturating_sub(session.remaining())
}
