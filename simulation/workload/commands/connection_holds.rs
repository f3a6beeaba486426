//! Holds a lock as HTTP's `hold` does: the member renews the session for as long as a connection
//! lasts. The simulation has no HTTP server, so this runs in its place.

use std::time::Duration;

use ringfence_core::Claim;
use ringfence_service::{Service, streams::Hold, writes::random_session_id};
use tokio::time::timeout;

use crate::{
    history::{Action, Answer, ClientId, Ended, Mode, Recorder},
    workload::worker::Worker,
};

#[derive(Clone)]
struct Connection {
    recorder: Recorder,
    client: ClientId,
    lock: String,
    ttl_ms: u64,
    length: Duration,
}

pub(in crate::workload) async fn hold(worker: &mut Worker, lock: String, ttl_ms: u64) {
    let length = worker.time(100.0, 2_000.0);
    let connection = Connection { recorder: worker.recorder().clone(), client: worker.me(), lock, ttl_ms, length };
    let server = worker.any_server().unwrap_or(1);
    let served = worker.common.testbed.ask(server, move |service| connection.clone().serve(service));
    worker.stop().or(timeout(3 * length, served)).await;
}

impl Connection {
    async fn serve(self, service: Service) {
        let Self { recorder, client, lock, ttl_ms, length } = self;
        let session = random_session_id();
        let acquiring = recorder.call(client, Action::acquire(&lock, Mode::Exclusive, session.0));
        // The member closes the session in the background, whenever the hold ends.
        let _closing = recorder.call(client, Action::CloseSession { session: session.0 });
        let claims = vec![Claim::new(lock.clone(), session)];
        let Ok(mut hold) = Hold::acquire(&service, claims, ttl_ms, String::new(), Some(length)).await else { return };
        let token = hold.claims[0].token;
        acquiring.end(Ended::Ok(Answer::Token { token }));
        // Each line that the member sends tells the client that it holds the lock.
        let tells = || recorder.belief(client, &lock, Mode::Exclusive, token, || true);
        let _ = timeout(length, async { while tells() && hold.keep_alive().await.is_ok() {} }).await;
    }
}
