//! Converts the state machine's answers to etcd responses.

use ringfence_core::{OpReply, Revision, TxnReply, query::RangeAnswer};
use tonic::Response;

use crate::{
    frontend::{key_value, signed},
    proto::etcdserverpb::{self as pb, ResponseHeader, response_op},
};

pub fn range(answer: RangeAnswer, header: Option<ResponseHeader>) -> pb::RangeResponse {
    pb::RangeResponse {
        header,
        kvs: answer.keys.into_iter().map(key_value).collect(),
        more: answer.more,
        count: signed(answer.count),
    }
}

/// Splits a range response into messages. Only the last message has the header, `more` and `count`.
pub fn chunks(response: Response<pb::RangeResponse>, bytes_max: usize) -> Response<Vec<pb::RangeResponse>> {
    response.map(|whole| {
        let (mut chunks, mut bytes) = (Vec::new(), 0);
        let pb::RangeResponse { header, kvs, more, count } = whole;
        let mut last = pb::RangeResponse { header, kvs: Vec::new(), more, count };
        for kv in kvs {
            let size = kv.key.len() + kv.value.len();
            if bytes + size > bytes_max && !last.kvs.is_empty() {
                chunks.push(pb::RangeResponse { kvs: std::mem::take(&mut last.kvs), ..pb::RangeResponse::default() });
                bytes = 0;
            }
            bytes += size;
            last.kvs.push(kv);
        }
        chunks.push(last);
        chunks
    })
}

/// Converts a transaction's reply. The header of an operation has only a revision, which is the
/// previous one up to the first change. So a watch that follows a range misses no later operation.
pub fn txn(reply: TxnReply, header: Option<ResponseHeader>) -> pb::TxnResponse {
    let mut shown = reply.revision.saturating_sub(reply.results.iter().any(changes).into());
    branch(reply, header, &mut shown)
}

fn changes(reply: &OpReply) -> bool {
    match reply {
        OpReply::Put { .. } => true,
        OpReply::Delete { deleted, .. } => *deleted > 0,
        OpReply::Range(_) => false,
        OpReply::Txn(inner) => inner.results.iter().any(changes),
    }
}

fn branch(reply: TxnReply, header: Option<ResponseHeader>, shown: &mut Revision) -> pb::TxnResponse {
    let response = |result| {
        if !matches!(result, OpReply::Txn(_)) && changes(&result) {
            *shown = reply.revision;
        }
        pb::ResponseOp { response: Some(op(result, shown)) }
    };
    pb::TxnResponse { header, succeeded: reply.succeeded, responses: reply.results.into_iter().map(response).collect() }
}

fn op(reply: OpReply, shown: &mut Revision) -> response_op::Response {
    use response_op::Response;
    let header = Some(ResponseHeader { revision: signed(*shown), ..ResponseHeader::default() });
    match reply {
        OpReply::Put { prev, .. } => Response::ResponsePut(pb::PutResponse { header, prev_kv: prev.map(key_value) }),
        OpReply::Delete { deleted, prev } => Response::ResponseDeleteRange(pb::DeleteRangeResponse {
            header,
            deleted: signed(deleted),
            prev_kvs: prev.into_iter().map(key_value).collect(),
        }),
        OpReply::Range(answer) => Response::ResponseRange(range(answer, header)),
        // In a nested transaction's header, etcd omits even the revision.
        OpReply::Txn(reply) => Response::ResponseTxn(branch(reply, Some(ResponseHeader::default()), shown)),
    }
}
