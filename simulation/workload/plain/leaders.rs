//! Leaders that change their value through etcd's API, and observers that never switch servers.

use futures::{Stream, StreamExt as _, TryFutureExt as _, TryStreamExt as _, stream::BoxStream};
use rand::RngExt as _;
use ringfence_etcd_proto::{
    etcdserverpb::{PutRequest, RequestOp, TxnRequest, request_op::Request},
    v3electionpb::{LeaderKey, LeaderRequest, ProclaimRequest, election_client::ElectionClient as EtcdElection},
};
use ringfence_proto::v1::{ElectionObserveRequest, election_client::ElectionClient};
use tonic::Status;

use super::{
    calls::{GrpcCaller, created_in},
    etcd_keys::revision,
};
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
        let by_etcd = worker.draws_etcd();
        // etcd's observer reads each new leader linearizably, so it may have to wait for a quorum.
        let awaited = Awaited::Leader { election: election.clone(), observer };
        let waiting = (!by_etcd).then(|| worker.recorder().wait(worker.me(), Some(caller.server), awaited));
        let views = match by_etcd {
            true => etcd_views(caller, election.clone()).boxed(),
            false => own_views(caller, election.clone()).boxed(),
        };
        worker.stop().or(tokio::time::timeout(life, listen(&worker, views, election, observer))).await;
        drop(waiting);
        worker.rest(100.0, 1_000.0).await;
    }
}

/// A revision, and the token and value of its leader.
type View = Result<(u64, Option<(u64, String)>), Status>;

fn own_views(caller: GrpcCaller, election: String) -> impl Stream<Item = View> {
    let question = ElectionObserveRequest { name: election.into() };
    let opened = async move { Ok(ElectionClient::new(caller.channel()?).observe(question).await?.into_inner()) };
    opened.try_flatten_stream().map_ok(|view| {
        (view.header.unwrap_or_default().revision, view.leader.map(|leader| (leader.token, text(&leader.value))))
    })
}

fn etcd_views(caller: GrpcCaller, election: String) -> impl Stream<Item = View> {
    let question = LeaderRequest { name: election.into() };
    let opened = async move { Ok(EtcdElection::new(caller.channel()?).observe(question).await?.into_inner()) };
    opened.try_flatten_stream().map_ok(|view| {
        (revision(view.header), view.kv.map(|leader| (leader.create_revision.unsigned_abs(), text(&leader.value))))
    })
}

async fn listen(worker: &Worker, mut views: BoxStream<'_, View>, election: String, observer: u64) {
    let (recorder, client) = (worker.recorder(), worker.me());
    while let Some(Ok((revision, leader))) = views.next().await {
        let (leader, value) = leader.map(|(token, value)| (Some(token), value)).unwrap_or_default();
        let observed =
            Observed { client, observer, at: recorder.now(), election: election.clone(), leader, value, revision };
        recorder.add(|history| history.observed.push(observed));
    }
}
