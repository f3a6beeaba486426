//! Consumes a watch slowly, so that events pile up on the member that serves the watch. The worker
//! reads from the service itself, because the simulated transports buffer too much to exert
//! back-pressure.

use std::time::Duration;

use ringfence_core::Span;
use ringfence_probes::hooks::{self, Happening};
use ringfence_service::{
    Service,
    streams::WatchStream,
    watch::{Begin, End, Filter, Step},
};
use tokio::time::{Instant, sleep};

use crate::{
    history::{ClientId, Recorder, Told, Version},
    workload::worker::Worker,
};

const PAUSES: usize = 5;
const PATIENCE: Duration = Duration::from_secs(20);

pub(super) async fn run(mut worker: Worker) {
    while worker.rests(100.0, 1_000.0).await {
        watch(&mut worker, 1_000.0, 6_000.0).await;
    }
}

/// Reads one watch at a follower, with pauses between these bounds.
pub(in crate::workload) async fn watch(worker: &mut Worker, low_ms: f64, high_ms: f64) {
    let Some(follower) = worker.any_follower() else { return };
    let pauses = [(); PAUSES].map(|()| worker.time(low_ms, high_ms));
    let (recorder, me) = (worker.recorder().clone(), worker.me());
    let asked = worker.common.testbed.ask(follower, move |service| follow(service, recorder.clone(), me, pauses));
    worker.stop().or(tokio::time::timeout(PATIENCE, asked)).await;
}

async fn follow(service: Service, recorder: Recorder, me: ClientId, pauses: [Duration; PAUSES]) {
    let filter = Filter { span: Span::Prefix("".into()), no_put: false, no_delete: false, prev_kv: false };
    let Ok(mut stream) = WatchStream::open(&service, filter, Begin::Next).await else { return };
    let watch = recorder.watch(me, "", stream.watching.next_revision(), false);
    for pause in pauses {
        // Let some watch events pile up first, since reporting `WatchHeldUp` may trigger a fault
        // that cuts the member off.
        sleep(pause / 8).await;
        hooks::happened(Happening::WatchHeldUp);
        sleep(pause).await;
        match stream.next(Some(Instant::now() + pause)).await {
            Step::Events(changes) => {
                let events = changes.iter().flat_map(|change| &change.events);
                watch.told(Told::Events(events.map(|event| Version::from(&event.version())).collect()));
            }
            Step::Over(End::Compacted { compacted } | End::Slow { compacted }) => {
                return watch.told(Told::Compacted { oldest: compacted + 1 });
            }
            Step::Idle => {}
            other => return watch.told(Told::Failed(format!("{other:?}"))),
        }
    }
}
