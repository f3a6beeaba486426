//! Leaders that change their value through etcd's API, and observers that never switch servers.

use rand::RngExt as _;
use ringfence_etcd_proto::{
    etcdserverpb::{PutRequest, RequestOp, TxnRequest, request_op::Request},
    v3electionpb::{LeaderKey, ProclaimRequest},
};
use ringfence_proto::v1::{ElectionObserveRequest, election_client::ElectionClient};
use tonic::Status;

use super::calls::{GrpcCaller, created_in};
use crate::{
    history::{Action, Answer, Awaited, Ended, Observed, text},
    workload::{elections, worker::Worker},
};

/// Changes a leader's value, either through the election service, or with a transaction as etcd's
/// Go client does.
pub(super) async fn proclaim(worker: &mut Worker, leader: LeaderKey) {
    let (lock, value) = (text(&leader.name), worker.value());
    let action = Action::Proclaim { lock, token: leader.rev.unsigned_abs(), value: value.clone() };
    let (call, caller) = (worker.begin(action), worker.new_grpc_caller());
    let is_done = if worker.chance(0.5) {
        caller.ask(ProclaimRequest { leader: Some(leader), value: value.into() }).await.is_ok()
    } else {
        let put =
            PutRequest { key: leader.key.clone(), value: value.into(), lease: leader.lease, ..Default::default() };
        let success = vec![RequestOp { request: Some(Request::RequestPut(put)) }];
        let question = TxnRequest { compare: vec![created_in(leader.key, leader.rev)], success, failure: Vec::new() };
        caller.ask(question).await.is_ok_and(|done| done.succeeded)
    };
    if is_done {
        call.end(Ended::Ok(Answer::Done));
    }
}

/// A worker that observes elections. Each observation uses a single server throughout.
pub(in crate::workload) async fn listener(mut worker: Worker) {
    while !worker.stopped() {
        let election = elections::name(worker.below(worker.common.weights.elections as usize));
        let (caller, life, observer) = (worker.new_grpc_caller(), worker.time(2_000.0, 30_000.0), worker.rng.random());
        worker.stop().or(tokio::time::timeout(life, listen(&worker, caller, election, observer))).await;
        worker.rest(100.0, 1_000.0).await;
    }
}

async fn listen(worker: &Worker, caller: GrpcCaller, election: String, observer: u64) -> Result<(), Status> {
    let (recorder, client) = (worker.recorder(), worker.me());
    let _waiting = recorder.wait(client, Some(caller.server), Awaited::Leader { election: election.clone(), observer });
    let question = ElectionObserveRequest { name: election.clone().into() };
    let mut views = ElectionClient::new(caller.channel()?).observe(question).await?.into_inner();
    while let Some(view) = views.message().await? {
        let revision = view.header.unwrap_or_default().revision;
        let leader = view.leader.as_ref().map(|leader| leader.token);
        let value = text(&view.leader.unwrap_or_default().value);
        let observed =
            Observed { client, observer, at: recorder.now(), election: election.clone(), leader, value, revision };
        recorder.add(|history| history.observed.push(observed));
    }
    Ok(())
}
