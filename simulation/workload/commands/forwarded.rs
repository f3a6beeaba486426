//! Sends bursts of writes without numbers to followers. The state machine can't recognize a copy of
//! such a write, so only its follower's care keeps it from taking effect twice.
//!
//! A burst travels as one batch. Its deletions and short puts free memory, and its long puts need
//! more, so a full state refuses only a part of it.

use std::time::Duration;

use futures::future::join_all;
use ringfence_core::{Delete, Op, OpReply, Put, Span, Txn};
use ringfence_probes::hooks::Happening;
use ringfence_service::Service;

use super::{DirectCaller, ended};
use crate::{
    history::{Action, Answer, ClientId, Ended},
    workload::worker::Worker,
    world::World,
};

/// The search for a legal order grows quickly with a key's unknown outcomes, so many keys share
/// them.
const KEYS: usize = 12;
const PADDING_MAX: usize = 200;
/// The worker goes on after this time, while the member still records the burst's outcomes.
const PATIENCE: Duration = Duration::from_millis(200);

/// A key and its new value; `None` deletes the key.
type Change = (String, Option<String>);

pub(in crate::workload) async fn burster(mut worker: Worker) {
    while !worker.stopped() {
        worker.rest(100.0, 400.0).await;
        let (world, me) = (worker.common.testbed.clone(), worker.me());
        // A burst without a leader would only wait for one.
        let Some(server) = worker.any_follower().filter(|_| world.leader().is_some()) else { continue };
        let burst = draw(&mut worker);
        world.emit(server, Happening::FollowerWritten);
        let caller = DirectCaller { world: world.clone(), server, principal: "", patience: PATIENCE };
        let asked = caller.ask(move |service| {
            let (world, burst) = (world.clone(), burst.clone());
            async move { Ok(join_all(burst.into_iter().map(|change| write(&world, &service, me, change))).await) }
        });
        drop(asked.await);
    }
}

fn draw(worker: &mut Worker) -> Vec<Change> {
    let first = worker.below(KEYS);
    let keys = first..first + 2 + worker.below(6);
    let change = |key| {
        let value = worker.chance(0.8).then(|| worker.value() + &"-".repeat(worker.below(PADDING_MAX)));
        (format!("f/{}", key % KEYS), value)
    };
    keys.map(change).collect()
}

async fn write(world: &World, service: &Service, me: ClientId, (key, value): Change) {
    let (op, action) = match value {
        Some(value) => (Op::Put(Put::new(key.clone(), value.clone())), Action::Put { key, value, session: 0 }),
        None => (Op::Delete(Delete::new(Span::Key(key.clone().into()))), Action::Delete { key }),
    };
    let call = world.recorder().call(me, action);
    call.end(match service.write(Txn { then: vec![op], ..Txn::default() }, None).await {
        Ok(reply) => Ended::Ok(match reply.results[..] {
            [OpReply::Delete { deleted: 0, .. }] => Answer::Unchanged { revision: reply.revision },
            _ => Answer::Wrote { revision: reply.revision },
        }),
        Err(error) => ended(&error),
    });
}
