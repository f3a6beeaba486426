//! `ringfence.v1.Election`.

use std::time::Duration;

use futures::stream::{self, BoxStream};
use ringfence_core::{
    Claim, Command, Mode, Which,
    query::{Queue, QueueAnswer},
};
use ringfence_proto::{
    claims::priority_of,
    v1::{self, election_server},
};
use ringfence_service::{Header, streams::LeaderStream, writes::Release};
use tonic::{Request, Response, Status};

use crate::{
    convert::{self, header, response_header},
    convert_request::{attempt, freshness, gave_up, request_id, session_id, wait},
    errors::{Reply, invalid, status},
    frontend::Frontend,
};

fn leader_response(answer: QueueAnswer, header: Header) -> v1::ElectionLeaderResponse {
    v1::ElectionLeaderResponse {
        header: Some(response_header(header)),
        leader: answer.owners.into_iter().next().map(convert::claim),
        waiting: answer.waiting,
    }
}

#[ringfence_async_impl::async_impl]
impl election_server::Election for Frontend {
    async fn campaign(&self, request: Request<v1::ElectionCampaignRequest>) -> Reply<v1::ElectionCampaignResponse> {
        let request = request.into_inner();
        let patience = wait(request.wait_ms)?;
        if request.attempt == 0 && priority_of(&request.suffix).is_some() {
            return Err(invalid("a priority needs a numbered attempt: send 1, and add 1 for each retry"));
        }
        let claim = Claim {
            session: session_id(request.session_id)?,
            mode: Mode::Exclusive,
            name: request.name,
            suffix: request.suffix,
            value: request.value,
            attempt: attempt(request.attempt),
            call: 0,
            only_if_free: false,
        };
        #[cfg(not(madsim))]
        self.service.note_election(&claim.name);
        let view = self.service.claim(claim, patience).await.map_err(status)?;
        Ok(Response::new(v1::ElectionCampaignResponse {
            header: header(&self.service, view.token.max(view.mod_revision)),
            claim: Some(convert::claim(view)),
        }))
    }

    async fn await_successor(
        &self,
        request: Request<v1::ElectionAwaitSuccessorRequest>,
    ) -> Reply<v1::ElectionAwaitSuccessorResponse> {
        let v1::ElectionAwaitSuccessorRequest { name, token, after_ms } = request.into_inner();
        let view = self.service.await_successor(name, token, Duration::from_millis(after_ms)).await.map_err(status)?;
        Ok(Response::new(v1::ElectionAwaitSuccessorResponse {
            header: header(&self.service, view.token),
            successor: Some(convert::claim(view)),
        }))
    }

    async fn proclaim(&self, request: Request<v1::ElectionProclaimRequest>) -> Reply<v1::ElectionProclaimResponse> {
        let request = request.into_inner();
        let command = Command::Proclaim {
            session: session_id(request.session_id)?,
            name: request.name,
            token: request.token,
            value: request.value,
        };
        self.service.write(command, None).await.map_err(status)?;
        Ok(Response::new(v1::ElectionProclaimResponse { header: header(&self.service, request.token) }))
    }

    async fn proclaim_once(
        &self,
        request: Request<v1::ElectionProclaimOnceRequest>,
    ) -> Reply<v1::ElectionProclaimResponse> {
        let v1::ElectionProclaimOnceRequest { name, request_id: id, token, value } = request.into_inner();
        let id = request_id(id)?.ok_or_else(|| invalid("request_id is missing; without one, call Proclaim"))?;
        let command = Command::Proclaim { session: id.session, name, token, value };
        self.service.write(command, Some(id)).await.map_err(status)?;
        Ok(Response::new(v1::ElectionProclaimResponse { header: header(&self.service, token) }))
    }

    async fn resign(&self, request: Request<v1::ElectionResignRequest>) -> Reply<v1::ElectionResignResponse> {
        let remark = gave_up(&request);
        let request = request.into_inner();
        let command = Release(request.name, session_id(request.session_id)?, Which::Token(request.token));
        let view = self.service.write_with(command, remark).await.map_err(status)?;
        Ok(Response::new(v1::ElectionResignResponse { header: header(&self.service, view.mod_revision) }))
    }

    async fn leader(&self, request: Request<v1::ElectionLeaderRequest>) -> Reply<v1::ElectionLeaderResponse> {
        let request = request.into_inner();
        let freshness = freshness(request.consistency, request.min_revision)?;
        // The leader is the oldest owner; waiters are only counted.
        let query = Queue { name: request.name, limit: 1 };
        let (answer, header) = self.service.read(&query, freshness).await.map_err(status)?;
        Ok(Response::new(leader_response(answer, header)))
    }

    type ObserveStream = BoxStream<'static, Result<v1::ElectionLeaderResponse, Status>>;

    async fn observe(&self, request: Request<v1::ElectionObserveRequest>) -> Reply<Self::ObserveStream> {
        let leaders = LeaderStream::open(&self.service, request.into_inner().name).await.map_err(status)?;
        Ok(Response::new(Box::pin(stream::try_unfold(leaders, |mut leaders| async {
            let (answer, header) = leaders.next().await.map_err(status)?;
            Ok(Some((leader_response(answer, header), leaders)))
        }))))
    }
}
