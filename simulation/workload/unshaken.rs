//! Callers that use our own client, and know all servers. They record every failure, because the
//! client promises that neither a hiccup nor one server's death fails a call.

use std::time::Duration;

use ringfence_client::Client;
use tokio::time::sleep;

use super::{
    kind::Kind,
    steady::{DELAY_MAX, try_once},
    worker::Worker,
};
use crate::history::{Action, Answer, Ended, Server};

/// Stands for the server that the client picks.
const ANY: Server = 0;

pub(super) fn workers() -> [Kind; 2] {
    [Kind::new(writer), Kind::new(reader)]
}

async fn once_ready(worker: &Worker) -> Client {
    let testbed = &worker.common.testbed;
    while !testbed.servers().into_iter().all(|server| testbed.is_ready(server)) {
        sleep(Duration::from_millis(100)).await;
    }
    worker.shared.client.with_deadline(DELAY_MAX)
}

async fn writer(mut worker: Worker) {
    let kv = once_ready(&worker).await.kv();
    while !worker.stopped() {
        let (key, value) = (worker.key(), worker.value());
        let open = worker.begin(Action::Put { key: key.clone(), value: value.clone(), session: 0 });
        if let Some(put) = try_once(worker.recorder().clone(), ("our client's write", ANY), kv.put(key, value)).await {
            open.end(Ended::Ok(Answer::Wrote { revision: put.revision }));
        }
        worker.rest(20.0, 400.0).await;
    }
}

async fn reader(mut worker: Worker) {
    let kv = once_ready(&worker).await.kv();
    while !worker.stopped() {
        let key = worker.key();
        try_once(worker.recorder().clone(), ("our client's read", ANY), kv.get(key)).await;
        worker.rest(20.0, 400.0).await;
    }
}
