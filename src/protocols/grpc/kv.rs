//! `ringfence.v1.Kv`.

use ringfence_core::{
    Command, Refusal, Span, limits,
    query::{KeyHistory, Range, Select, Stats, StatsAnswer},
};
use ringfence_proto::v1::{self, kv_server};
use ringfence_service::{
    ServiceError,
    large::Counted,
    writes::{Deleted, Written},
};
use tonic::{Request, Response, Status};

use crate::{
    answer_size::{fit_txn, respond},
    convert::{header, key_value, past_version, range_response, response_header, txn_response},
    convert_request::{self, freshness, identified, page, underway},
    errors::{Reply, invalid, limit_exceeded, refused, status},
    frontend::Frontend,
    nodes, whole_reads,
};

#[ringfence_async_impl::async_impl]
impl kv_server::Kv for Frontend {
    async fn range(&self, request: Request<v1::RangeRequest>) -> Reply<v1::RangeResponse> {
        let request = request.into_inner();
        let freshness = freshness(request.consistency, request.min_revision)?;
        let range = convert_request::range(request)?;
        check_range(&range)?;
        let Counted { answer, header, held } = self.service.read_in_turn(range, freshness).await.map_err(status)?;
        Ok(respond(range_response(answer, Some(response_header(header))), held))
    }

    async fn put(&self, request: Request<v1::PutRequest>) -> Reply<v1::PutResponse> {
        let underway = underway(&request);
        let request = request.into_inner();
        let id = identified(request.request_id)?;
        let put = convert_request::put(request)?;
        let Written { key, prev, revision } = self.service.write_identified(put, id, underway).await.map_err(status)?;
        let header = Some(response_header(self.service.header_at(revision)));
        Ok(Response::new(v1::PutResponse { header, key, prev_kv: prev.map(key_value) }))
    }

    async fn delete(&self, request: Request<v1::DeleteRequest>) -> Reply<v1::DeleteResponse> {
        let underway = underway(&request);
        let request = request.into_inner();
        let id = identified(request.request_id)?;
        let keys = convert_request::delete(request)?;
        let Deleted { deleted, prev, revision } =
            self.service.write_identified(keys, id, underway).await.map_err(status)?;
        let header = Some(response_header(self.service.header_at(revision)));
        Ok(Response::new(v1::DeleteResponse { header, deleted, prev_kvs: prev.into_iter().map(key_value).collect() }))
    }

    async fn txn(&self, request: Request<v1::TxnRequest>) -> Reply<v1::TxnResponse> {
        let underway = underway(&request);
        let request = request.into_inner();
        let id = identified(request.request_id)?;
        let reply =
            whole_reads::write(&self.service, convert_request::txn(request)?, id, underway).await.map_err(status)?;
        let header = response_header(self.service.header_at(reply.revision));
        let mut response = txn_response(reply, Some(header));
        fit_txn(&mut response);
        Ok(Response::new(response))
    }

    async fn compact(&self, request: Request<v1::CompactRequest>) -> Reply<v1::CompactResponse> {
        let revision = request.into_inner().revision;
        self.service.write(Command::Compact { revision }, None).await.map_err(status)?;
        Ok(Response::new(v1::CompactResponse { header: header(&self.service, revision) }))
    }

    async fn advance(&self, request: Request<v1::AdvanceRequest>) -> Reply<v1::AdvanceResponse> {
        let revision = request.into_inner().revision;
        if revision == 0 {
            return Err(invalid("revision is 0; it must be at least 1"));
        }
        self.service.write(Command::AdvanceRevision { to: revision }, None).await.map_err(status)?;
        match self.service.write(Command::Compact { revision }, None).await {
            Ok(_) | Err(ServiceError::Refused(Refusal::RevisionCompacted { .. })) => {
                Ok(Response::new(v1::AdvanceResponse { header: header(&self.service, revision) }))
            }
            Err(error) => Err(status(error)),
        }
    }

    async fn import_nodes(&self, request: Request<v1::ImportNodesRequest>) -> Reply<v1::ImportNodesResponse> {
        nodes::import(&self.service, request.into_inner()).await.map(Response::new)
    }

    async fn set_node_acl(&self, request: Request<v1::SetNodeAclRequest>) -> Reply<v1::SetNodeAclResponse> {
        nodes::set_acl(&self.service, request.into_inner()).await.map(Response::new)
    }

    async fn history(&self, request: Request<v1::HistoryRequest>) -> Reply<v1::HistoryResponse> {
        let request = request.into_inner();
        let freshness = freshness(request.consistency, request.min_revision)?;
        let limit = page(request.limit, limits::HISTORY_VERSIONS_MAX)?;
        check_key(&request.key)?;
        // Combine both queries, so that the compacted revision comes from the same state as the
        // history.
        let query = (KeyHistory { key: request.key, limit }, Stats);
        let Counted { answer: (history, StatsAnswer { compacted, .. }), header, held } =
            self.service.read_in_turn(query, freshness).await.map_err(status)?;
        let message = v1::HistoryResponse {
            header: Some(response_header(header)),
            versions: history.versions.into_iter().zip(history.authors).map(past_version).collect(),
            more: history.more,
            compacted_revision: compacted,
        };
        Ok(respond(message, held))
    }
}

/// Refuses a read whose keys are too long, before the read costs a round trip to a quorum.
fn check_range(range: &Range) -> Result<(), Status> {
    let long = |key: &[u8]| key.len() > limits::key_bytes_max(key);
    match &range.select {
        Select::Span(Span::Key(key) | Span::Prefix(key) | Span::From(key)) | Select::Children(key) if long(key) => {
            Err(too_long(key))
        }
        Select::Span(Span::Between { start, .. }) if long(start) => Err(too_long(start)),
        Select::Span(Span::Between { end, .. }) if long(end) => Err(too_long(end)),
        _ => Ok(()),
    }
}

fn check_key(key: &[u8]) -> Result<(), Status> {
    match key.len() {
        0 => Err(refused(Refusal::InvalidKey("it is empty".to_owned()))),
        length if length > limits::key_bytes_max(key) => Err(too_long(key)),
        _ => Ok(()),
    }
}

fn too_long(key: &[u8]) -> Status {
    limit_exceeded("key bytes", limits::key_bytes_max(key), key.len())
}
