//! `ringfence.v1.KeyHistory`.

use ringfence_core::limits::HISTORY_VERSIONS_MAX;
use ringfence_proto::v1::{self, key_history_server};
use ringfence_service::{Service, key_history, members::Members};
use tonic::{Request, Response};

use crate::{
    convert::header,
    convert_request::{freshness, page},
    errors::{Reply, status},
};

pub struct KeyHistory {
    pub service: Service,
    pub members: Members,
}

#[ringfence_async_impl::async_impl]
impl key_history_server::KeyHistory for KeyHistory {
    async fn list(&self, request: Request<v1::KeyChangesRequest>) -> Reply<v1::KeyChangesResponse> {
        let mut wanted = request.into_inner();
        wanted.limit = page(wanted.limit, HISTORY_VERSIONS_MAX)? as u32;
        let freshness = freshness(wanted.consistency, wanted.min_revision)?;
        let answer = key_history::list(&self.service, &self.members, wanted, freshness).await.map_err(status)?;
        Ok(Response::new(v1::KeyChangesResponse { header: header(&self.service, 0), ..answer }))
    }

    async fn diff(&self, request: Request<v1::KeyDiffRequest>) -> Reply<v1::KeyDiffResponse> {
        let answer = key_history::diff(&self.service, &self.members, request.into_inner()).await.map_err(status)?;
        Ok(Response::new(v1::KeyDiffResponse { header: header(&self.service, 0), ..answer }))
    }

    async fn purge(&self, request: Request<v1::KeyPurgeRequest>) -> Reply<v1::KeyPurgeResponse> {
        let answer = key_history::purge(&self.service, &self.members, request.into_inner()).await.map_err(status)?;
        Ok(Response::new(v1::KeyPurgeResponse { header: header(&self.service, 0), ..answer }))
    }
}
