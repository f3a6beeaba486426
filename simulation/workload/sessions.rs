//! Opens sessions, binds keys to them, and then closes, drops or abandons the sessions.
//!
//! The keys are below `s/`. Only the session that owns a key writes it, and no worker reads these
//! keys.

use ringfence_client::PutOptions;

use super::{ended, worker::Worker};
use crate::{
    history::{Action, Answer},
    testbed,
};

/// A worker that opens sessions and lets them end.
pub(super) async fn mortal(mut worker: Worker) {
    while !worker.stopped() {
        let Some(session) = worker.open_session().await else {
            worker.pause().await;
            continue;
        };
        for number in 0..worker.below(4) {
            let key = format!("s/{:016x}/{number}", session.id());
            let value = worker.value();
            let numbered = worker.chance(0.5);
            let (kv, numbered_in) = if numbered { (session.kv(), session.id()) } else { (worker.client().kv(), 0) };
            let action = Action::Put { key: key.clone(), value: value.clone(), session: numbered_in };
            let answer = |done: &ringfence_client::PutResult| Answer::Wrote { revision: done.revision };
            let put = kv.put_with(key, value, PutOptions::new().bind(&session));
            worker.call(action, put, answer, ended::write).await.ok();
            testbed::record_last_renewal(worker.recorder(), &session);
            worker.pause().await;
        }
        let life = worker.time(1.0, 5_000.0);
        worker.stop().sleep(life).await;
        testbed::record_last_renewal(worker.recorder(), &session);
        worker.end_session(session).await;
        worker.pause().await;
    }
}
