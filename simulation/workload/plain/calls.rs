//! Raw gRPC calls to one server, without our client.

use std::time::Duration;

use bytes::Bytes;
use ringfence_etcd_proto::{
    etcdserverpb::{
        self as etcd, Compare,
        compare::{CompareResult, CompareTarget, TargetUnion},
        kv_client::KvClient,
        lease_client::LeaseClient,
    },
    v3electionpb::{self, election_client::ElectionClient as EtcdElection},
    v3lockpb::{self, lock_client::LockClient as EtcdLock},
};
use ringfence_probes::callers::Caller;
use ringfence_proto::v1::{
    self, cluster_client::ClusterClient, election_client::ElectionClient, kv_client::KvClient as OwnKv,
    lock_client::LockClient, lock_history_client::LockHistoryClient, session_client::SessionClient,
};
use tonic::{
    Request, Response, Status,
    transport::{Channel, Endpoint},
};

use crate::world;

/// The server that a caller asks, and the caller's timeout.
#[derive(Clone, Copy, Debug)]
pub(in crate::workload) struct GrpcCaller {
    pub(in crate::workload) server: u64,
    pub(in crate::workload) patience: Duration,
}

impl GrpcCaller {
    /// Returns a channel that connects at its first call.
    pub(in crate::workload) fn channel(self) -> Result<Channel, Status> {
        let unavailable = |error: tonic::transport::Error| Status::unavailable(error.to_string());
        Ok(Endpoint::from_shared(world::endpoint(self.server)).map_err(unavailable)?.connect_lazy())
    }

    /// Makes a call. If the call is dropped or times out, the server learns of the cancellation.
    pub(in crate::workload) async fn ask<Q: Question>(self, question: Q) -> Result<Q::Answer, Status> {
        self.ask_by(question, Q::send).await
    }

    /// Like [`Self::ask`], for a call that isn't a [`Question`].
    pub(super) async fn ask_by<Q, A, F>(
        self,
        question: Q,
        call: impl FnOnce(Channel, Request<Q>) -> F,
    ) -> Result<A, Status>
    where
        F: Future<Output = Result<Response<A>, Status>>,
    {
        let channel = self.channel()?;
        let (caller, line) = Caller::to(self.server);
        let mut request = Request::new(question);
        request.extensions_mut().insert(line);
        let answer = tokio::time::timeout(self.patience, caller.waits_for(call(channel, request))).await;
        Ok(answer.map_err(|_| Status::deadline_exceeded("no answer"))??.into_inner())
    }
}

/// A request that belongs to one unary call.
pub(in crate::workload) trait Question: Sized {
    type Answer;
    fn send(channel: Channel, request: Request<Self>) -> impl Future<Output = Reply<Self::Answer>> + Send;
}

type Reply<A> = Result<Response<A>, Status>;

macro_rules! questions {
    ($($client:ident.$method:ident($question:ty) -> $answer:ty;)*) => {$(
        impl Question for $question {
            type Answer = $answer;
            async fn send(channel: Channel, request: Request<Self>) -> Reply<$answer> {
                $client::new(channel).$method(request).await
            }
        }
    )*};
}

questions! {
    ClusterClient.status(v1::ClusterStatusRequest) -> v1::ClusterStatusResponse;
    ElectionClient.campaign(v1::ElectionCampaignRequest) -> v1::ElectionCampaignResponse;
    ElectionClient.leader(v1::ElectionLeaderRequest) -> v1::ElectionLeaderResponse;
    ElectionClient.proclaim(v1::ElectionProclaimRequest) -> v1::ElectionProclaimResponse;
    ElectionClient.resign(v1::ElectionResignRequest) -> v1::ElectionResignResponse;
    OwnKv.history(v1::HistoryRequest) -> v1::HistoryResponse;
    LockClient.acquire(v1::LockAcquireRequest) -> v1::LockAcquireResponse;
    LockClient.acquire_all(v1::LockAcquireAllRequest) -> v1::LockAcquireAllResponse;
    LockClient.describe(v1::LockDescribeRequest) -> v1::LockDescribeResponse;
    LockClient.hold(v1::LockHoldRequest) -> v1::LockHoldResponse;
    LockClient.list(v1::LockListRequest) -> v1::LockListResponse;
    LockClient.release(v1::LockReleaseRequest) -> v1::LockReleaseResponse;
    LockClient.try_acquire(v1::LockTryAcquireRequest) -> v1::LockAcquireResponse;
    LockClient.validate(v1::LockValidateRequest) -> v1::LockValidateResponse;
    LockHistoryClient.list(v1::LockHistoryRequest) -> v1::LockHistoryResponse;
    SessionClient.close(v1::SessionCloseRequest) -> v1::SessionCloseResponse;
    SessionClient.describe(v1::SessionDescribeRequest) -> v1::SessionDescribeResponse;
    SessionClient.list(v1::SessionListRequest) -> v1::SessionListResponse;
    SessionClient.open(v1::SessionOpenRequest) -> v1::SessionOpenResponse;
    SessionClient.renew_once(v1::SessionRenewRequest) -> v1::SessionRenewResponse;
    KvClient.compact(etcd::CompactionRequest) -> etcd::CompactionResponse;
    KvClient.put(etcd::PutRequest) -> etcd::PutResponse;
    KvClient.delete_range(etcd::DeleteRangeRequest) -> etcd::DeleteRangeResponse;
    KvClient.range(etcd::RangeRequest) -> etcd::RangeResponse;
    KvClient.txn(etcd::TxnRequest) -> etcd::TxnResponse;
    LeaseClient.lease_grant(etcd::LeaseGrantRequest) -> etcd::LeaseGrantResponse;
    LeaseClient.lease_revoke(etcd::LeaseRevokeRequest) -> etcd::LeaseRevokeResponse;
    EtcdElection.campaign(v3electionpb::CampaignRequest) -> v3electionpb::CampaignResponse;
    EtcdElection.proclaim(v3electionpb::ProclaimRequest) -> v3electionpb::ProclaimResponse;
    EtcdElection.resign(v3electionpb::ResignRequest) -> v3electionpb::ResignResponse;
    EtcdLock.lock(v3lockpb::LockRequest) -> v3lockpb::LockResponse;
    EtcdLock.unlock(v3lockpb::UnlockRequest) -> v3lockpb::UnlockResponse;
}

/// Builds a comparison of a key's creation revision. The revision 0 means that the key is absent.
pub(super) fn created_in(key: Bytes, revision: i64) -> Compare {
    Compare {
        result: CompareResult::Equal.into(),
        target: CompareTarget::Create.into(),
        key,
        target_union: Some(TargetUnion::CreateRevision(revision)),
        ..Compare::default()
    }
}
