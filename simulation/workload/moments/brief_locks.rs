//! Takes a lock and releases it at once, so that a delayed copy of the lock request arrives after
//! the release.

use std::time::Duration;

use ringfence_client::Session;
use ringfence_probes::hooks::Happening;

use crate::{
    history::{Action, Answer, Ended, Mode},
    workload::worker::Worker,
};

const LOCK: &str = "m/0";

pub(super) async fn run(mut worker: Worker) {
    while worker.rests(100.0, 1_000.0).await {
        // Use a session with a long TTL, since an expiring session would remove a leftover claim
        // and hide the bug.
        let Some(session) = worker.open_long_session().await else { continue };
        while worker.rests(1_000.0, 4_000.0).await && session.is_valid() {
            worker.common.testbed.emit_on_leader(Happening::LockAsked);
            // The event above can trigger a fault. Let that fault begin before the request is sent.
            tokio::time::sleep(Duration::from_millis(1)).await;
            take_and_release(&worker, &session).await;
        }
        worker.end_session(session).await;
    }
}

async fn take_and_release(worker: &Worker, session: &Session) {
    let (lock, id) = (LOCK.to_owned(), session.id());
    let action = Action::claim(LOCK, Mode::Exclusive, id, true);
    let taken = worker.shared.client.lock(LOCK).session(session).try_acquire();
    let taken = worker.call(action, taken, |guard| Answer::Token { token: guard.token() }, |_| Ended::Unknown).await;
    if let Ok(guard) = taken {
        let action = Action::Release { lock, session: id, token: guard.token() };
        drop(worker.call(action, guard.release(), |()| Answer::Done, |_| Ended::Unknown).await);
    }
}
