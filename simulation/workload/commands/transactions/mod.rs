//! Runs [random](drawing) transactions with every feature of the core: nesting, ranges, recreated
//! keys and sequential names. Each transaction goes through a server's service, our own client or
//! etcd's API, and uses only the features that this API supports.

mod by_client;
mod by_etcd;
mod drawing;

use std::collections::BTreeMap;

use bytes::Bytes;
use ringfence_client::Session;
use ringfence_core::{Command, KeyVersion, Op, OpReply, Reply, SessionId, Txn, TxnReply, query::ReadTxn};

use self::drawing::{Drawing, Way};
use super::CallResult;
use crate::{
    history::{Action, Answer, Ended},
    workload::worker::Worker,
};

pub(in crate::workload) async fn transactor(mut worker: Worker) {
    let mut known = BTreeMap::new();
    let mut session: Option<Session> = None;
    while !worker.stopped() {
        if worker.chance(0.1) {
            if let Some(session) = session.take() {
                worker.end_session(session).await;
            }
            session = worker.open_session().await;
        }
        let session = session.as_ref().filter(|session| session.is_valid());
        one(&mut worker, session, &mut known).await;
        worker.pause().await;
    }
    if let Some(session) = session {
        worker.end_session(session).await;
    }
}

async fn one(worker: &mut Worker, session: Option<&Session>, known: &mut BTreeMap<Bytes, KeyVersion>) {
    let (way, reads) = ([Way::Service, Way::Client, Way::Etcd][worker.below(3)], worker.chance(0.15));
    // Sometimes make a plain read. It is recorded as a transaction with only that read.
    let alone = way == Way::Client && worker.chance(0.3);
    let mut drawing = Drawing::new(worker, way, session.map(|session| SessionId(session.id())), known, reads);
    let range = alone.then(|| drawing.range());
    let txn = match &range {
        Some(range) => Txn { then: vec![Op::Range(range.clone())], ..Txn::default() },
        None => drawing.txn(0),
    };
    let open = worker.begin(Action::Txn { txn: txn.clone() });
    let reply = match (way, range) {
        (_, Some(range)) => by_client::read(worker, range).await,
        (Way::Service, _) => by_service(worker, txn, reads).await,
        (Way::Client, _) => {
            let numbered = session.filter(|_| worker.chance(0.5));
            by_client::ask(&numbered.map_or_else(|| worker.client().kv(), Session::kv), txn).await
        }
        (Way::Etcd, _) => by_etcd::ask(worker, txn).await,
    };
    open.end(match reply {
        Ok(reply) => {
            worker.saw(reply.revision);
            learn(&reply, known);
            Ended::Ok(Answer::Txn(reply))
        }
        Err(ended) => ended,
    });
}

async fn by_service(worker: &mut Worker, txn: Txn, reads: bool) -> CallResult<TxnReply> {
    let caller = worker.new_direct_caller();
    match reads {
        true => caller.read(ReadTxn(txn)).await,
        false => match caller.write(Command::Txn(txn), None).await? {
            Reply::Txn(reply) => Ok(reply),
            _ => Err(Ended::Unknown),
        },
    }
}

/// Remembers the keys that a reply shows, so that later comparisons can succeed.
fn learn(reply: &TxnReply, known: &mut BTreeMap<Bytes, KeyVersion>) {
    for result in &reply.results {
        match result {
            OpReply::Range(answer) => {
                known.extend(answer.keys.iter().map(|version| (version.key.clone(), version.clone())));
            }
            OpReply::Txn(inner) => learn(inner, known),
            OpReply::Put { .. } | OpReply::Delete { .. } => {}
        }
    }
}
