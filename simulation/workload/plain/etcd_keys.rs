//! Writes and reads the shared keys through etcd's API, for the workers that draw this protocol.

use ringfence_etcd_proto::{
    etcdserverpb::{
        CompactionRequest, DeleteRangeRequest, PutRequest, RangeRequest, RangeResponse, ResponseHeader,
        kv_client::KvClient,
        range_request::{SortOrder, SortTarget},
    },
    mvccpb::KeyValue,
};
use tonic::{Code, Response, Status};

use super::calls::GrpcCaller;
use crate::{
    history::{Action, Answer, Ended, Read, Seen},
    workload::{draw, worker::Worker},
};

pub(super) fn seen(kv: &KeyValue) -> Seen {
    Seen::new(&kv.key, &kv.value, kv.mod_revision.unsigned_abs())
}

pub(super) fn revision(header: Option<ResponseHeader>) -> u64 {
    header.unwrap_or_default().revision.unsigned_abs()
}

/// Puts or deletes a key. etcd's errors don't say whether a write took effect.
pub(in crate::workload) async fn write(worker: &mut Worker) {
    let key = worker.key();
    let caller = worker.new_grpc_caller();
    let (open, answer) = if worker.chance(0.8) {
        let value = worker.value();
        let open = worker.begin(Action::Put { key: key.clone(), value: value.clone(), session: 0 });
        let done = caller.ask(PutRequest { key: key.into(), value: value.into(), ..Default::default() }).await;
        (open, done.map(|done| Answer::Wrote { revision: revision(done.header) }))
    } else {
        let open = worker.begin(Action::Delete { key: key.clone() });
        let done = caller.ask(DeleteRangeRequest { key: key.into(), ..Default::default() }).await;
        let answer = done.map(|done| match (done.deleted, revision(done.header)) {
            (0, revision) => Answer::Unchanged { revision },
            (_, revision) => Answer::Wrote { revision },
        });
        (open, answer)
    };
    if let Ok(answer) = answer {
        worker.saw(answer.revision().unwrap_or_default());
        open.end(Ended::Ok(answer));
    }
}

pub(in crate::workload) async fn compact(worker: &mut Worker, revision: u64) {
    let open = worker.begin(Action::Compact { revision });
    let question = CompactionRequest { revision: revision.cast_signed(), physical: false };
    if worker.new_grpc_caller().ask(question).await.is_ok() {
        open.end(Ended::Ok(Answer::Wrote { revision }));
    }
}

/// Reads one key or a prefix, now or in the past, in one message or in pages.
pub(in crate::workload) async fn read(worker: &mut Worker) {
    let serializable = worker.chance(0.2);
    let read = if serializable { Read::Stale { min_revision: 0 } } else { Read::Linearizable };
    let (start, end) = [("k/", "k0"), ("q/", "q0")][worker.below(2)];
    let list = RangeRequest {
        key: start.into(),
        range_end: end.into(),
        serializable,
        sort_order: [SortOrder::Ascend, SortOrder::Descend][worker.below(2)].into(),
        sort_target: if worker.chance(0.8) { SortTarget::Key } else { SortTarget::Mod }.into(),
        ..Default::default()
    };
    let (action, question) = match worker.below(3) {
        0 => {
            let key = worker.key();
            (
                Action::Get { key: key.clone(), read },
                RangeRequest { key: key.into(), serializable, ..Default::default() },
            )
        }
        1 => (Action::List { prefix: start.to_owned(), read }, list),
        _ => {
            let revision = worker.seen().saturating_sub(draw::count(&mut worker.rng, 1, 100)).max(1);
            let action = Action::ListAt { prefix: start.to_owned(), revision };
            (action, RangeRequest { revision: revision.cast_signed(), ..list })
        }
    };
    let past = Some(question.revision.unsigned_abs()).filter(|revision| *revision > 0);
    let open = worker.begin(action);
    let caller = worker.new_grpc_caller();
    match if worker.chance(0.5) { caller.ask(question).await } else { by_pages(caller, question).await } {
        Ok(all) => {
            let revision = past.unwrap_or(revision(all.header));
            worker.saw(revision);
            open.end(Ended::Ok(Answer::Read { found: all.kvs.iter().map(seen).collect(), revision }));
        }
        Err(status) if status.code() == Code::OutOfRange && status.message().ends_with("compacted") => {
            open.end(Ended::Refused("compacted".to_owned()));
        }
        Err(_) => {}
    }
}

async fn by_pages(caller: GrpcCaller, question: RangeRequest) -> Result<RangeResponse, Status> {
    let all = caller.ask_by(question, |channel, request| async move {
        let mut pages = KvClient::new(channel).range_stream(request).await?.into_inner();
        let mut kvs = Vec::new();
        while let Some(mut page) = pages.message().await?.and_then(|page| page.range_response) {
            kvs.append(&mut page.kvs);
            // Only the last page has a header.
            if page.header.is_some() {
                return Ok(Response::new(RangeResponse { kvs, ..page }));
            }
        }
        Err(Status::unavailable("the list broke off"))
    });
    all.await
}
