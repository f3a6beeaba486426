//! Raw gRPC calls to one server, without our client.

use std::time::Duration;

use bytes::Bytes;
use ringfence_etcd_proto::etcdserverpb::{
    Compare,
    compare::{CompareResult, CompareTarget, TargetUnion},
};
use ringfence_probes::callers::Caller;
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
    pub(in crate::workload) async fn ask<Q, A, F>(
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
