//! Sends each numbered write to one member, waits until that member gives up, and records its
//! answer. Our client would move to another member sooner. The test would then miss a member that
//! wrongly answers "this write had no effect".

use std::time::Duration;

use ringfence_core::{Op, Put, RequestId, SessionId, Txn};
use ringfence_probes::hooks::Happening;

use crate::{
    history::{Action, Answer, Ended},
    workload::worker::Worker,
};

const PATIENCE: Duration = Duration::from_secs(12);

pub(super) async fn run(mut worker: Worker) {
    while worker.rests(100.0, 1_000.0).await {
        let Some(session) = worker.open_long_session().await else { continue };
        let mut id = RequestId { session: SessionId(session.id()), sequence: 0 };
        while worker.rests(1_000.0, 4_000.0).await && session.is_valid() {
            id.sequence += 1;
            write(&mut worker, id).await;
        }
        worker.end_session(session).await;
    }
}

async fn write(worker: &mut Worker, id: RequestId) {
    let Some(server) = worker.any_server() else { return };
    let (key, value, world) = (worker.key(), worker.value(), &worker.common.testbed);
    let txn = Txn { then: vec![Op::Put(Put::new(key.clone(), value.clone()))], ..Txn::default() };
    let call = worker.begin(Action::Put { key, value, session: id.session.0 });
    world.emit_on_leader(Happening::NumberedWriteSent);
    let asked = world.ask(server, move |service| {
        let txn = txn.clone();
        async move { service.write(txn, Some(id)).await }
    });
    call.end(match tokio::time::timeout(PATIENCE, asked).await {
        Ok(Ok(Ok(reply))) => Ended::Ok(Answer::Wrote { revision: reply.revision }),
        Ok(Ok(Err(error))) if !error.may_be_done() => Ended::Refused(error.to_string()),
        _ => Ended::Unknown,
    });
}
