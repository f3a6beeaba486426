//! `etcdserverpb.KV`.
//!
//! [`requests`] converts clients' requests to commands and queries, and [`responses`] converts the
//! results. A read-only transaction never enters the log.

mod lists;
mod once;
pub(crate) mod requests;
mod responses;

use futures::stream::{self, BoxStream, StreamExt};
use ringfence_core::{
    Command,
    query::{Range, ReadTxn, Sort, WholeRange},
};
use ringfence_replica::{blocking, tunable};
use ringfence_service::{
    Freshness, Service,
    large::Counted,
    reader::AnswerPermit,
    writes::{Deleted, Written},
};
use tonic::{Request, Response, Status};

pub(crate) use self::requests::{as_prefix, span};
#[cfg(not(madsim))]
use crate::large_message::LargeMessage;
use crate::{
    Frontend,
    errors::{self, Reply, status},
    frontend::{header, key_value, signed},
    proto::etcdserverpb::{self as pb, kv_server},
};

/// Maximum bytes of one message of a streamed range, unless a single key is larger.
const CHUNK_BYTES: usize = 1 << 20;

/// A response with more keys than this is built on a blocking thread. Converting this many keys
/// takes about a millisecond.
const KEYS_MANY: usize = 10_000;

/// Maps etcd's `serializable` flag to a freshness: the local state, or a linearizable read.
pub(crate) fn freshness(serializable: bool) -> Freshness {
    if serializable { Freshness::AtLeast(0) } else { Freshness::Linearizable }
}

/// Reads a whole range into one response, which counts against the memory budget until it is sent.
async fn read(service: &Service, range: Range, freshness: Freshness) -> Reply<pb::RangeResponse> {
    let counted = service.read_in_turn(WholeRange(range), freshness).await.map_err(status)?;
    let Counted { answer, header: head, held } = counted;
    let is_long = answer.keys.len() > KEYS_MANY;
    let response = move || responses::range(answer, header(head));
    let response = if is_long { blocking(response).await.map_err(|_| errors::STOPPED)? } else { response() };
    Ok(holding(response, held))
}

/// Builds a response that keeps its share of the memory budget until it is sent.
fn holding<T>(message: T, held: Option<AnswerPermit>) -> Response<T> {
    let mut response = Response::new(message);
    if let Some(held) = held {
        response.extensions_mut().insert(held);
    }
    response
}

/// Serves `Range` like the gRPC trait's method, but encodes a large response without blocking other
/// tasks. The table of unary calls uses this function.
#[cfg(not(madsim))]
pub async fn range(frontend: Frontend, request: Request<pb::RangeRequest>) -> Reply<LargeMessage<pb::RangeResponse>> {
    let response = kv_server::Kv::range(&frontend, request).await?;
    let is_counted = response.extensions().get::<AnswerPermit>().is_some();
    Ok(response.map(|message| LargeMessage::new(message, is_counted)))
}

#[ringfence_async_impl::async_impl]
impl kv_server::Kv for Frontend {
    async fn range(&self, request: Request<pb::RangeRequest>) -> Reply<pb::RangeResponse> {
        let service = self.service(&request)?;
        let request = request.into_inner();
        let freshness = freshness(request.serializable);
        read(&service, requests::range(request)?, freshness).await
    }

    type RangeStreamStream = BoxStream<'static, Result<pb::RangeStreamResponse, Status>>;

    async fn range_stream(&self, request: Request<pb::RangeRequest>) -> Reply<Self::RangeStreamStream> {
        let service = self.service(&request)?;
        let request = request.into_inner();
        let freshness = freshness(request.serializable);
        let range = requests::range(request)?;
        if range.sort == Sort::Key {
            return lists::by_pages(&service, range, freshness).await;
        }
        // Sorting needs the whole range in memory.
        let response = read(&service, range, freshness).await?;
        let chunks = responses::chunks(response, tunable("page-bytes", CHUNK_BYTES));
        Ok(chunks.map(|chunks| {
            let response = |chunk| Ok(pb::RangeStreamResponse { range_response: Some(chunk) });
            stream::iter(chunks).map(response).boxed()
        }))
    }

    async fn put(&self, request: Request<pb::PutRequest>) -> Reply<pb::PutResponse> {
        let service = self.service(&request)?;
        let id = once::request_id(&request, request.get_ref().lease)?;
        let put = requests::put(request.into_inner(), &[])?;
        let Written { prev, revision, .. } = service.write(put, id).await.map_err(status)?;
        Ok(Response::new(pb::PutResponse { header: header(service.header_at(revision)), prev_kv: prev.map(key_value) }))
    }

    async fn delete_range(&self, request: Request<pb::DeleteRangeRequest>) -> Reply<pb::DeleteRangeResponse> {
        let service = self.service(&request)?;
        let id = once::request_id(&request, 0)?;
        let delete = requests::delete(request.into_inner())?;
        let Deleted { deleted, prev, revision } = service.write(delete, id).await.map_err(status)?;
        let (header, prev_kvs) = (header(service.header_at(revision)), prev.into_iter().map(key_value).collect());
        Ok(Response::new(pb::DeleteRangeResponse { header, deleted: signed(deleted), prev_kvs }))
    }

    async fn txn(&self, request: Request<pb::TxnRequest>) -> Reply<pb::TxnResponse> {
        let service = self.service(&request)?;
        let id = once::request_id(&request, 0)?;
        let request = request.into_inner();
        let freshness = freshness(requests::is_serializable(&request));
        let txn = requests::txn(request)?;
        let Counted { answer, header: head, held } = if requests::only_reads(&txn) {
            service.read_in_turn(ReadTxn(txn), freshness).await.map_err(status)?
        } else {
            let answer = service.write(txn, id).await.map_err(status)?;
            Counted { header: service.header_at(answer.revision), answer, held: None }
        };
        Ok(holding(responses::txn(answer, header(head)), held))
    }

    async fn compact(&self, request: Request<pb::CompactionRequest>) -> Reply<pb::CompactionResponse> {
        let service = self.service(&request)?;
        let revision = u64::try_from(request.into_inner().revision).unwrap_or_default();
        if revision == 0 {
            return Err(errors::COMPACTED.into());
        }
        service.write(Command::Compact { revision }, None).await.map_err(status)?;
        Ok(Response::new(pb::CompactionResponse { header: header(service.header(revision)) }))
    }
}
