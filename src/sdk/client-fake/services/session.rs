//! The fake `Session` service. Its sessions never expire by themselves.

use ringfence_proto::v1;
use ringfence_proto::v1::session_server::Session;
use tokio_stream::StreamExt as _;
use tonic::{Request, Response, Streaming};

use super::{Boxed, Member, Reply, not_implemented};

#[tonic::async_trait]
impl Session for Member {
    async fn open(&self, request: Request<v1::SessionOpenRequest>) -> Reply<v1::SessionOpenResponse> {
        self.serve("open", async || {
            let v1::SessionOpenRequest { ttl_ms, claim, .. } = request.into_inner();
            if let Some(v1::SessionClaim { session_id, name, value, only_if_free, .. }) = claim {
                self.cluster.open_as(session_id, ttl_ms);
                if only_if_free && !self.cluster.queue(&name).is_empty() {
                    return Err(crate::status(tonic::Code::FailedPrecondition, "LOCK_HELD"));
                }
                let claim = Some(self.cluster.claim(&name, session_id, &Default::default(), &value)?);
                return Ok(v1::SessionOpenResponse { header: self.header(), session_id, ttl_ms, claim });
            }
            Ok(v1::SessionOpenResponse {
                header: self.header(),
                session_id: self.cluster.open(ttl_ms),
                ttl_ms,
                claim: None,
            })
        })
        .await
    }

    type RenewStream = Boxed<v1::SessionRenewResponse>;

    /// For injected faults and call counts, each message on the stream counts as one call named
    /// "renew".
    async fn renew(&self, request: Request<Streaming<v1::SessionRenewRequest>>) -> Reply<Self::RenewStream> {
        let member = self.clone();
        let answers = request.into_inner().then(move |message| {
            let member = member.clone();
            async move {
                let message = message?;
                let renewal = |id: &u64| member.cluster.renewal(*id);
                let answer = member.serve("renew", async || {
                    Ok(v1::SessionRenewResponse {
                        header: member.header(),
                        request: message.request,
                        renewals: message.session_ids.iter().map(renewal).collect(),
                    })
                });
                answer.await.map(Response::into_inner)
            }
        });
        Ok(Response::new(Box::pin(answers)))
    }

    async fn renew_once(&self, request: Request<v1::SessionRenewRequest>) -> Reply<v1::SessionRenewResponse> {
        let v1::SessionRenewRequest { session_ids, request } = request.into_inner();
        self.serve("renew_once", async || {
            let renewals = session_ids.iter().map(|id| self.cluster.renewal(*id)).collect();
            Ok(v1::SessionRenewResponse { header: self.header(), request, renewals })
        })
        .await
    }

    async fn close(&self, request: Request<v1::SessionCloseRequest>) -> Reply<v1::SessionCloseResponse> {
        self.cluster.note_cause(&request);
        self.serve("close", async || {
            let deleted = self.cluster.close(request.get_ref().session_id)?;
            Ok(v1::SessionCloseResponse { header: self.header(), deleted })
        })
        .await
    }

    async fn describe(&self, _: Request<v1::SessionDescribeRequest>) -> Reply<v1::SessionDescribeResponse> {
        not_implemented()
    }

    async fn list(&self, _: Request<v1::SessionListRequest>) -> Reply<v1::SessionListResponse> {
        not_implemented()
    }
}
