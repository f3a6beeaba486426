//! The workload `renew`.

use futures::stream::{self, StreamExt, TryStreamExt};
use ringfence_bench::workload::{CALLS_AT_ONCE, TTL};
use ringfence_client::{Client, Session, SessionOptions};

use super::{Failure, Meter, Plan, Progress, Report, drive};

/// Opens a session for each client, renews each in a loop, and closes the sessions.
pub async fn run(
    plan: &Plan,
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
        async move { renew(&session, &meter).await }
    };
    let report = drive(plan, worker, show).await;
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
