//! `ringfence.v1.Lock`.

use ringfence_core::{
    ClaimView, Command, OpenSession, Which,
    query::{Owner, Queue, QueueSummary, Queues},
};
use ringfence_proto::v1::{self, lock_server};
use ringfence_service::{
    Freshness, Service, Statement, Until,
    writes::{ForceRelease, Release, Write},
};
use tonic::{Request, Response};

use crate::{
    answer_size::{fit_locks, fit_queue},
    convert::{self, header, response_header},
    convert_request::{claim, claim_set, freshness, page, session_id, statement, wait},
    errors::{Reply, status},
    frontend::Frontend,
};

/// Maximum number of owners, waiters or names in one response.
const PAGE_MAX: usize = 1000;

impl Frontend {
    fn acquired(&self, view: ClaimView) -> Response<v1::LockAcquireResponse> {
        Response::new(v1::LockAcquireResponse {
            header: header(&self.service, view.token.max(view.mod_revision)),
            claim: Some(convert::claim(view)),
        })
    }

    async fn released(
        &self,
        release: impl Write<Reply = ClaimView>,
        statement: Statement,
    ) -> Reply<v1::LockReleaseResponse> {
        let view = self.service.write_with(release, statement).await.map_err(status)?;
        Ok(Response::new(v1::LockReleaseResponse {
            header: header(&self.service, view.mod_revision),
            claim: Some(convert::claim(view)),
        }))
    }

    /// Serves `Acquire`, and honours the field `queued`.
    pub(crate) async fn acquire_pipelined(&self, request: v1::LockAcquireRequest) -> Reply<v1::LockAcquireResponse> {
        let patience = wait(request.wait_ms)?;
        let wait = if request.queued && request.attempt == 1 { Service::resume_claim } else { Service::claim };
        wait(&self.service, claim(request, false)?, patience).await.map(|view| self.acquired(view)).map_err(status)
    }
}

#[ringfence_async_impl::async_impl]
impl lock_server::Lock for Frontend {
    async fn hold(&self, request: Request<v1::LockHoldRequest>) -> Reply<v1::LockHoldResponse> {
        let service = self.naming(&request, |it| it.owner.is_empty() && it.token == 0);
        crate::hold::hold(&service, request.into_inner()).await.map(Response::new)
    }

    async fn acquire(&self, request: Request<v1::LockAcquireRequest>) -> Reply<v1::LockAcquireResponse> {
        // Retry policies and proxies resend gRPC calls, so each call must enter the log.
        self.acquire_pipelined(v1::LockAcquireRequest { queued: false, ..request.into_inner() }).await
    }

    async fn try_acquire(&self, request: Request<v1::LockTryAcquireRequest>) -> Reply<v1::LockAcquireResponse> {
        let v1::LockTryAcquireRequest { name, session_id, suffix, mode, permits, value, attempt } =
            request.into_inner();
        let request = v1::LockAcquireRequest {
            name,
            session_id,
            suffix,
            mode,
            permits,
            value,
            attempt,
            wait_ms: 0,
            queued: false,
        };
        let claim = claim(request, true)?;
        self.service.claim(claim, None).await.map(|view| self.acquired(view)).map_err(status)
    }

    async fn acquire_all(&self, request: Request<v1::LockAcquireAllRequest>) -> Reply<v1::LockAcquireAllResponse> {
        let service = self.naming(&request, |it| it.open_session.as_ref().is_some_and(|new| new.owner.is_empty()));
        let mut request = request.into_inner();
        let (id, patience) = (session_id(request.session_id)?, wait(request.wait_ms)?);
        let session = request.open_session.take().map(|session| OpenSession::new(id, session.ttl_ms, session.owner));
        let until = if session.is_some() { Until::Queued } else { Until::Granted(patience) };
        let views = service.claim_all(session, claim_set(request)?, until).await.map_err(status)?;
        let revision = views.iter().map(|view| view.token.max(view.mod_revision)).max().unwrap_or_default();
        Ok(Response::new(v1::LockAcquireAllResponse {
            header: header(&self.service, revision),
            claims: views.into_iter().map(convert::claim).collect(),
        }))
    }

    async fn release(&self, request: Request<v1::LockReleaseRequest>) -> Reply<v1::LockReleaseResponse> {
        let statement = statement(&request, request.get_ref().outcome);
        let request = request.into_inner();
        let which = match request.token {
            0 => Which::Suffix(request.suffix),
            token => Which::Token(token),
        };
        let session = session_id(request.session_id)?;
        self.released(Release(request.name, session, which), statement).await
    }

    async fn validate(&self, request: Request<v1::LockValidateRequest>) -> Reply<v1::LockValidateResponse> {
        let request = request.into_inner();
        let freshness = freshness(request.consistency, request.min_revision)?;
        let query = Owner { name: request.name, token: request.token };
        let (answer, header) = self.service.read(&query, freshness).await.map_err(status)?;
        Ok(Response::new(v1::LockValidateResponse {
            header: Some(response_header(header)),
            owner: answer.owner,
            current_token: answer.current,
        }))
    }

    async fn describe(&self, request: Request<v1::LockDescribeRequest>) -> Reply<v1::LockDescribeResponse> {
        let request = request.into_inner();
        let freshness = freshness(request.consistency, request.min_revision)?;
        let query = Queue { name: request.name, limit: page(request.limit, PAGE_MAX)? };
        let (answer, header) = self.service.read(&query, freshness).await.map_err(status)?;
        let mut response = v1::LockDescribeResponse {
            header: Some(response_header(header)),
            owners: answer.owners.into_iter().map(convert::claim).collect(),
            waiters: answer.waiters.into_iter().map(convert::claim).collect(),
            waiting: answer.waiting,
            owner_count: answer.owning,
            permits: answer.permits.unwrap_or(0),
        };
        fit_queue(&mut response);
        Ok(Response::new(response))
    }

    async fn list(&self, request: Request<v1::LockListRequest>) -> Reply<v1::LockListResponse> {
        let request = request.into_inner();
        let freshness: Freshness = freshness(request.consistency, request.min_revision)?;
        let limit = page(request.limit, PAGE_MAX)?;
        // Fetch one extra entry to find out whether another page follows.
        let query = Queues { prefix: request.prefix, after: request.after, limit: limit + 1 };
        let (mut queues, header) = self.service.read(&query, freshness).await.map_err(status)?;
        let more = queues.len() > limit;
        queues.truncate(limit);
        let locks = queues.into_iter().map(summary).collect();
        let mut response = v1::LockListResponse { header: Some(response_header(header)), locks, more };
        fit_locks(&mut response);
        Ok(Response::new(response))
    }

    async fn force_release(&self, request: Request<v1::LockForceReleaseRequest>) -> Reply<v1::LockReleaseResponse> {
        let v1::LockForceReleaseRequest { name, token, reason } = request.into_inner();
        self.released(ForceRelease(name, token, reason), Statement::default()).await
    }

    async fn set_permits(&self, request: Request<v1::LockSetPermitsRequest>) -> Reply<v1::LockSetPermitsResponse> {
        let v1::LockSetPermitsRequest { name, permits } = request.into_inner();
        self.service.write(Command::SetPermits { name, permits }, None).await.map_err(status)?;
        let header = header(&self.service, 0);
        Ok(Response::new(v1::LockSetPermitsResponse { header }))
    }
}

fn summary(queue: QueueSummary) -> v1::LockSummary {
    v1::LockSummary {
        name: queue.name,
        owner: Some(convert::claim(queue.owner)),
        owners: queue.owners,
        waiting: queue.waiting,
    }
}
