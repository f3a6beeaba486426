//! The fake `Lock` service. It only has exclusive locks.

use std::time::Duration;

use ringfence_proto::v1;
use ringfence_proto::v1::lock_server::Lock;
use tonic::{Code, Request, Status};

use super::{Member, Reply, not_implemented};
use crate::status;

#[tonic::async_trait]
impl Lock for Member {
    async fn acquire(&self, request: Request<v1::LockAcquireRequest>) -> Reply<v1::LockAcquireResponse> {
        self.serve("acquire", async || {
            let request = request.into_inner();
            let wait = self.wait(request.name, request.session_id, request.suffix, request.value);
            let claim = match request.wait_ms {
                0 => wait.await?,
                bound => tokio::time::timeout(Duration::from_millis(bound), wait)
                    .await
                    .map_err(|_| status(Code::DeadlineExceeded, "WAIT_TIMEOUT"))??,
            };
            Ok(v1::LockAcquireResponse { header: self.header(), claim: Some(claim) })
        })
        .await
    }

    async fn try_acquire(&self, request: Request<v1::LockTryAcquireRequest>) -> Reply<v1::LockAcquireResponse> {
        self.serve("try_acquire", async || {
            let request = request.into_inner();
            // A slow machine makes the client repeat its request, which then finds its own claim.
            let is_own = |claim: &v1::Claim| claim.session_id == request.session_id && claim.suffix == request.suffix;
            if self.cluster.queue(&request.name).first().is_some_and(|owner| !is_own(owner)) {
                return Err(status(Code::FailedPrecondition, "LOCK_HELD"));
            }
            let claim = self.cluster.claim(&request.name, request.session_id, &request.suffix, &request.value)?;
            Ok(v1::LockAcquireResponse { header: self.header(), claim: Some(claim) })
        })
        .await
    }

    async fn hold(&self, _: Request<v1::LockHoldRequest>) -> Reply<v1::LockHoldResponse> {
        not_implemented()
    }

    async fn acquire_all(&self, _: Request<v1::LockAcquireAllRequest>) -> Reply<v1::LockAcquireAllResponse> {
        not_implemented()
    }

    async fn release(&self, request: Request<v1::LockReleaseRequest>) -> Reply<v1::LockReleaseResponse> {
        self.cluster.note_cause(&request);
        self.serve("release", async || {
            let request = request.into_inner();
            let claim = self.cluster.release(&request.name, |claim| match request.token {
                0 => claim.session_id == request.session_id && claim.suffix == request.suffix,
                token => claim.token == token,
            });
            released(self, claim)
        })
        .await
    }

    async fn validate(&self, request: Request<v1::LockValidateRequest>) -> Reply<v1::LockValidateResponse> {
        self.serve("validate", async || {
            let queue = self.cluster.queue(&request.get_ref().name);
            let current_token = queue.first().map(|claim| claim.token).unwrap_or_default();
            Ok(v1::LockValidateResponse {
                header: self.header(),
                owner: current_token == request.get_ref().token,
                current_token,
            })
        })
        .await
    }

    async fn describe(&self, _: Request<v1::LockDescribeRequest>) -> Reply<v1::LockDescribeResponse> {
        not_implemented()
    }

    async fn list(&self, _: Request<v1::LockListRequest>) -> Reply<v1::LockListResponse> {
        not_implemented()
    }

    async fn force_release(&self, request: Request<v1::LockForceReleaseRequest>) -> Reply<v1::LockReleaseResponse> {
        self.serve("force_release", async || {
            let request = request.into_inner();
            let claim = self.cluster.release(&request.name, |claim| claim.token == request.token);
            released(self, claim)
        })
        .await
    }

    async fn set_permits(&self, _: Request<v1::LockSetPermitsRequest>) -> Reply<v1::LockSetPermitsResponse> {
        not_implemented()
    }
}

fn released(member: &Member, claim: Option<v1::Claim>) -> Result<v1::LockReleaseResponse, Status> {
    let claim = claim.ok_or_else(|| status(Code::FailedPrecondition, "TOKEN_STALE"))?;
    Ok(v1::LockReleaseResponse { header: member.header(), claim: Some(claim) })
}
