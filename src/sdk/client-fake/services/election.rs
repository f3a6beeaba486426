//! The fake `Election` service.

use ringfence_proto::v1;
use ringfence_proto::v1::election_server::Election;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request};

use super::{Boxed, Member, Reply, not_implemented};
use crate::status;

#[tonic::async_trait]
impl Election for Member {
    async fn campaign(&self, request: Request<v1::ElectionCampaignRequest>) -> Reply<v1::ElectionCampaignResponse> {
        self.serve("campaign", async || {
            let request = request.into_inner();
            let claim = self.wait(request.name, request.session_id, request.suffix, request.value).await?;
            Ok(v1::ElectionCampaignResponse { header: self.header(), claim: Some(claim) })
        })
        .await
    }

    async fn await_successor(
        &self,
        _: Request<v1::ElectionAwaitSuccessorRequest>,
    ) -> Reply<v1::ElectionAwaitSuccessorResponse> {
        not_implemented()
    }

    async fn proclaim(&self, _: Request<v1::ElectionProclaimRequest>) -> Reply<v1::ElectionProclaimResponse> {
        not_implemented()
    }

    async fn proclaim_once(
        &self,
        request: Request<v1::ElectionProclaimOnceRequest>,
    ) -> Reply<v1::ElectionProclaimResponse> {
        self.serve("proclaim", async || {
            let request = request.into_inner();
            match self.cluster.proclaim(&request.name, request.token, &request.value) {
                true => Ok(v1::ElectionProclaimResponse { header: self.header() }),
                false => Err(status(Code::FailedPrecondition, "TOKEN_STALE")),
            }
        })
        .await
    }

    async fn resign(&self, _: Request<v1::ElectionResignRequest>) -> Reply<v1::ElectionResignResponse> {
        not_implemented()
    }

    async fn leader(&self, request: Request<v1::ElectionLeaderRequest>) -> Reply<v1::ElectionLeaderResponse> {
        self.serve("leader", async || Ok(self.leader(&request.get_ref().name))).await
    }

    type ObserveStream = Boxed<v1::ElectionLeaderResponse>;

    async fn observe(&self, request: Request<v1::ElectionObserveRequest>) -> Reply<Self::ObserveStream> {
        self.serve("observe", async || {
            let member = self.clone();
            let name = request.into_inner().name;
            let (views, receiver) = mpsc::channel(16);
            tokio::spawn(async move {
                loop {
                    let changed = member.cluster.changed.notified();
                    if views.send(Ok(member.leader(&name))).await.is_err() {
                        return;
                    }
                    changed.await;
                }
            });
            let stream: Self::ObserveStream = Box::pin(ReceiverStream::new(receiver));
            Ok(stream)
        })
        .await
    }
}
