//! A caller that reads each write as soon as it is acknowledged. It runs on the member's machine,
//! because a message's way would give the member time to catch up.

use futures::FutureExt as _;
use ringfence_consensus::Consensus as _;
use ringfence_core::{
    Op, Put, Span, Txn,
    query::{Range, Select},
};
use ringfence_probes::hooks::Happening;
use ringfence_service::{Freshness, Service, ServiceError, proposer::PATIENCE};
use tokio::time::Instant;

use super::ended;
use crate::{
    history::{Action, Answer, ClientId, Ended, Read, Seen, Server, text},
    workload::worker::Worker,
    world::World,
};

pub(in crate::workload) async fn rereader(mut worker: Worker) {
    while !worker.stopped() {
        let (caller, key, value) = (worker.new_direct_caller(), worker.key(), worker.value());
        let (world, server, me, is_stale) = (caller.world.clone(), caller.server, worker.me(), worker.chance(0.5));
        world.emit(server, Happening::ReadFollowsWrite);
        let asked = caller.ask(move |service| {
            let (member, key, value) =
                (Member { world: world.clone(), server, service, me }, key.clone(), value.clone());
            async move { member.read(&key, member.write(&key, value).await?, is_stale).await }
        });
        drop(asked.await);
        worker.pause().await;
    }
}

struct Member {
    world: World,
    server: Server,
    service: Service,
    me: ClientId,
}

impl Member {
    async fn write(&self, key: &str, value: String) -> Result<u64, ServiceError> {
        let txn = Txn { then: vec![Op::Put(Put::new(key.to_owned(), value.clone()))], ..Txn::default() };
        let call = self.world.recorder().call(self.me, Action::Put { key: key.to_owned(), value, session: 0 });
        let written = self.service.write(txn, None).await.map(|reply| reply.revision);
        call.end(written.as_ref().map_or_else(ended, |revision| Ended::Ok(Answer::Wrote { revision: *revision })));
        written
    }

    async fn read(&self, key: &str, written: u64, is_stale: bool) -> Result<(), ServiceError> {
        let (recorder, began) = (self.world.recorder(), Instant::now());
        let (start, range) = (recorder.now(), Range::new(Select::Span(Span::Key(key.to_owned().into()))));
        let freshness = if is_stale { Freshness::AtLeast(0) } else { Freshness::Linearizable };
        let (answer, header) = self.service.read(&range, freshness).await?;
        // A member that can't get its own writes answers with what it has.
        let node = self.world.node(self.server);
        let is_stuck = node.is_none_or(|node| node.leadership().cut_off || node.held_up().now_or_never().is_some());
        let min_revision = if is_stuck || began.elapsed() >= PATIENCE { 0 } else { written };
        let read = if is_stale { Read::Stale { min_revision } } else { Read::Linearizable };
        let found = answer.keys.iter();
        let found = found.map(|it| Seen { key: text(&it.key), value: text(&it.value), mod_revision: it.mod_revision });
        let call = recorder.call_since(self.me, start, Action::Get { key: key.to_owned(), read });
        call.end(Ended::Ok(Answer::Read { found: found.collect(), revision: header.revision }));
        Ok(())
    }
}
