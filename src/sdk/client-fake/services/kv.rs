//! The fake `Kv` service. It only reads and writes single keys.

use ringfence_proto::v1;
use ringfence_proto::v1::kv_server::Kv;
use tonic::{Request, Response};

use super::{Member, Reply, not_implemented};

#[tonic::async_trait]
impl Kv for Member {
    async fn range(&self, request: Request<v1::RangeRequest>) -> Reply<v1::RangeResponse> {
        if request.get_ref().revision != 0 {
            return not_implemented();
        }
        self.serve("range", async || {
            let kvs: Vec<_> = self.cluster.get(&request.get_ref().key).into_iter().collect();
            Ok(v1::RangeResponse { header: self.header(), count: kvs.len() as u64, kvs, more: false })
        })
        .await
    }

    async fn put(&self, request: Request<v1::PutRequest>) -> Reply<v1::PutResponse> {
        self.serve("put", async || {
            let put = request.into_inner();
            let revision = self.cluster.put(&put.key, &put.value, put.request_id);
            let header = self.header().map(|header| v1::ResponseHeader { revision, ..header });
            Ok(v1::PutResponse { header, key: put.key, prev_kv: None })
        })
        .await
    }

    async fn delete(&self, _: Request<v1::DeleteRequest>) -> Reply<v1::DeleteResponse> {
        not_implemented()
    }

    async fn txn(&self, _: Request<v1::TxnRequest>) -> Reply<v1::TxnResponse> {
        self.serve("txn", async || not_implemented().map(Response::into_inner)).await
    }

    async fn compact(&self, _: Request<v1::CompactRequest>) -> Reply<v1::CompactResponse> {
        not_implemented()
    }

    async fn advance(&self, _: Request<v1::AdvanceRequest>) -> Reply<v1::AdvanceResponse> {
        not_implemented()
    }

    async fn import_nodes(&self, _: Request<v1::ImportNodesRequest>) -> Reply<v1::ImportNodesResponse> {
        not_implemented()
    }

    async fn set_node_acl(&self, _: Request<v1::SetNodeAclRequest>) -> Reply<v1::SetNodeAclResponse> {
        not_implemented()
    }

    async fn history(&self, _: Request<v1::HistoryRequest>) -> Reply<v1::HistoryResponse> {
        not_implemented()
    }
}
