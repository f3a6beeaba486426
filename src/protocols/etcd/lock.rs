//! `v3lockpb.Lock`.
//!
//! A lock has a single queue, whether clients take the lock through this service, with etcd
//! transactions, or through the native API.

use ringfence_core::{Delete, Span};
use tonic::{Request, Response, Status};

use crate::{
    Frontend,
    errors::{EMPTY_KEY, Reply},
    frontend::header,
    proto::v3lockpb::{self as pb, lock_server},
    queue::{claim, status},
};

#[ringfence_async_impl::async_impl]
impl lock_server::Lock for Frontend {
    async fn lock(&self, request: Request<pb::LockRequest>) -> Reply<pb::LockResponse> {
        let service = self.service(&request)?;
        let client = ringfence_listen::describe_caller(&request, service.principal().address());
        let pb::LockRequest { name, lease } = request.into_inner();
        let owner = claim(&service, name, lease, Default::default(), client).await?;
        Ok(Response::new(pb::LockResponse { header: header(service.header(owner.token)), key: owner.key }))
    }

    /// Deletes the given key, without checking that it belongs to a lock.
    async fn unlock(&self, request: Request<pb::UnlockRequest>) -> Reply<pb::UnlockResponse> {
        let service = self.service(&request)?;
        let pb::UnlockRequest { key } = request.into_inner();
        if key.is_empty() {
            return Err(Status::unknown(Status::from(EMPTY_KEY).message()));
        }
        let delete = Delete { release_claims: true, ..Delete::new(Span::Key(key)) };
        service.write(delete, None).await.map_err(status)?;
        Ok(Response::new(pb::UnlockResponse { header: header(service.header(0)) }))
    }
}
