//! Renews two sessions just as they are due to expire, so that one log entry holds the renewal and
//! expires both sessions.

use std::time::Duration;

use ringfence_core::limits::TTL_MS_MIN;
use ringfence_service::{Service, ServiceError};
use tokio::time::{Instant, sleep_until};

use crate::{history::Recorder, workload::worker::Worker};

const PATIENCE: Duration = Duration::from_secs(5);

pub(super) async fn run(mut worker: Worker) {
    while worker.rests(100.0, 1_000.0).await {
        let world = worker.common.testbed.clone();
        let Some(leader) = world.leader() else { continue };
        // Renew at a random time within a few milliseconds of the deadline, since the leader's
        // clock may drift by 2 ms during one TTL.
        let after = Duration::from_micros(TTL_MS_MIN * 1_000 - 2_000 + worker.below(5_000) as u64);
        let recorder = worker.recorder().clone();
        let asked = world.ask(leader, move |service| open_and_renew(service, recorder.clone(), after));
        drop(tokio::time::timeout(PATIENCE, asked).await);
    }
}

/// Opens two sessions, and renews them once `after` has passed. This function runs on the leader's
/// machine, since network delays would make the timing imprecise.
async fn open_and_renew(service: Service, recorder: Recorder, after: Duration) -> Result<(), ServiceError> {
    let opened = Instant::now();
    let open = || service.open_session(TTL_MS_MIN, "late".to_owned(), None);
    let sessions: [_; 2] = futures::future::try_join(open(), open()).await?.into();
    sleep_until(opened + after).await;
    let sent = recorder.now();
    for (session, renewed) in sessions.iter().zip(service.renew(sessions.into()).await?) {
        if let Some(ttl_ms) = renewed {
            recorder.renewed(session.0, ttl_ms, sent);
        }
    }
    Ok(())
}
