//! `ringfence.v1.LockHistory`.

use ringfence_proto::v1::{self, lock_history_server};
use ringfence_service::{Service, lock_history, lock_keys, members::Members};
use tonic::{Request, Response};

use crate::{
    convert::header,
    convert_request::{freshness, page},
    errors::{Reply, status},
};

/// Maximum number of holds or keys in one response.
const PAGE_MAX: usize = 1000;

pub struct LockHistory {
    pub service: Service,
    pub members: Members,
}

#[ringfence_async_impl::async_impl]
impl lock_history_server::LockHistory for LockHistory {
    async fn list(&self, request: Request<v1::LockHistoryRequest>) -> Reply<v1::LockHistoryResponse> {
        let mut wanted = request.into_inner();
        wanted.limit = page(wanted.limit, PAGE_MAX)? as u32;
        let answer = lock_history::list(&self.service, &self.members, wanted).await.map_err(status)?;
        Ok(Response::new(v1::LockHistoryResponse { header: header(&self.service, 0), ..answer }))
    }

    async fn list_keys(&self, request: Request<v1::LockKeysRequest>) -> Reply<v1::LockKeysResponse> {
        let v1::LockKeysRequest { name, limit, consistency, min_revision } = request.into_inner();
        let freshness = freshness(consistency, min_revision)?;
        let answer = lock_keys::list(&self.service, name, page(limit, PAGE_MAX)?, freshness).await.map_err(status)?;
        Ok(Response::new(v1::LockKeysResponse { header: header(&self.service, 0), ..answer }))
    }
}
