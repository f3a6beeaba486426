//! The table of unary calls: each call's gRPC method, and whether the call may be sent on a link.

use std::future::Future;

use futures::stream::BoxStream;
use ringfence_proto::v1::{
    self, access_client::AccessClient, cluster_client::ClusterClient, election_client::ElectionClient,
    key_history_client::KeyHistoryClient, kv_client::KvClient, lock_client::LockClient,
    lock_history_client::LockHistoryClient, pipelined_answer::Answer, pipelined_call::Call, quota_client::QuotaClient,
    session_client::SessionClient,
};
use tonic::{Request, Response, Status};

use super::{dial::Channel, header::HasHeader};

/// Maximum size of one response. A server truncates ranges at 3 MiB, but a transaction, or an event
/// with its previous version, can be larger.
pub(crate) const MESSAGE_BYTES_MAX: usize = 64 << 20;

/// The responses of a streaming call. Dropping the stream ends the call.
pub(crate) type Answers<T> = BoxStream<'static, Result<T, Status>>;

/// A request that has one answer.
pub(crate) trait UnaryRequest: prost::Message + Clone + Send + Sync + 'static {
    type Answer: HasHeader + Send + 'static;

    /// The name of the gRPC method, in snake case.
    const METHOD: &'static str;

    /// Whether the call is a read whose answer may have megabytes.
    fn reads_much() -> bool {
        matches!(Self::METHOD, "range" | "history" | "list" | "describe")
    }

    /// Whether the call opens, renews or closes a session.
    fn manages_session() -> bool {
        matches!(Self::METHOD, "open" | "renew_once" | "close")
    }

    fn over_grpc(
        channel: Channel,
        request: Request<Self>,
    ) -> impl Future<Output = Result<Response<Self::Answer>, Status>> + Send;

    /// Converts the request to a call on a link. Returns `None` if it must use gRPC.
    fn on_link(&self) -> Option<Call> {
        None
    }

    /// Extracts the response from a link's answer. Returns `None` if the answer belongs to a
    /// different type of call.
    fn from_link(_answer: Answer) -> Option<Self::Answer> {
        None
    }
}

/// Implements `UnaryRequest` for each line `Client.method(Request) -> Response;`.
///
/// - `[Call -> Answer]` allows the call on a link.
/// - `[Call -> Answer if check]` allows only the requests for which `check` returns true.
macro_rules! unary {
    ($($client:ident.$method:ident($request:ident) -> $response:ident
        $([$call:ident -> $answer:ident $(if $fits:ident)?])?;)*) => {
        $(impl UnaryRequest for v1::$request {
            type Answer = v1::$response;

            const METHOD: &'static str = stringify!($method);

            async fn over_grpc(channel: Channel, request: Request<Self>) -> Result<Response<v1::$response>, Status> {
                let mut client = $client::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
                client.$method(request).await
            }

            $(fn on_link(&self) -> Option<Call> {
                $(if !$fits(self) {
                    return None;
                })?
                Some(Call::$call(self.clone()))
            }

            fn from_link(answer: Answer) -> Option<v1::$response> {
                match answer {
                    Answer::$answer(answer) => Some(answer),
                    _ => None,
                }
            })?
        })*
    };
}

unary! {
    KvClient.range(RangeRequest) -> RangeResponse [Range -> Range if is_short];
    KvClient.put(PutRequest) -> PutResponse [Put -> Put];
    KvClient.delete(DeleteRequest) -> DeleteResponse [Delete -> Delete];
    KvClient.txn(TxnRequest) -> TxnResponse [Txn -> Txn];
    KvClient.compact(CompactRequest) -> CompactResponse;
    KvClient.advance(AdvanceRequest) -> AdvanceResponse;
    KvClient.import_nodes(ImportNodesRequest) -> ImportNodesResponse;
    KvClient.set_node_acl(SetNodeAclRequest) -> SetNodeAclResponse;
    KvClient.history(HistoryRequest) -> HistoryResponse;
    KeyHistoryClient.list(KeyChangesRequest) -> KeyChangesResponse;
    KeyHistoryClient.diff(KeyDiffRequest) -> KeyDiffResponse;
    KeyHistoryClient.purge(KeyPurgeRequest) -> KeyPurgeResponse;
    SessionClient.open(SessionOpenRequest) -> SessionOpenResponse [OpenSession -> OpenSession];
    SessionClient.renew_once(SessionRenewRequest) -> SessionRenewResponse [RenewOnce -> RenewOnce];
    SessionClient.close(SessionCloseRequest) -> SessionCloseResponse [CloseSession -> CloseSession];
    SessionClient.describe(SessionDescribeRequest) -> SessionDescribeResponse;
    SessionClient.list(SessionListRequest) -> SessionListResponse;
    LockClient.acquire(LockAcquireRequest) -> LockAcquireResponse [Acquire -> Acquire];
    LockClient.try_acquire(LockTryAcquireRequest) -> LockAcquireResponse [TryAcquire -> Acquire];
    LockClient.acquire_all(LockAcquireAllRequest) -> LockAcquireAllResponse [AcquireAll -> AcquireAll];
    LockClient.release(LockReleaseRequest) -> LockReleaseResponse [Release -> Release];
    LockClient.force_release(LockForceReleaseRequest) -> LockReleaseResponse;
    LockClient.set_permits(LockSetPermitsRequest) -> LockSetPermitsResponse;
    LockClient.validate(LockValidateRequest) -> LockValidateResponse [Validate -> Validate];
    LockClient.describe(LockDescribeRequest) -> LockDescribeResponse;
    LockClient.list(LockListRequest) -> LockListResponse;
    LockHistoryClient.list(LockHistoryRequest) -> LockHistoryResponse;
    LockHistoryClient.list_keys(LockKeysRequest) -> LockKeysResponse;
    ElectionClient.campaign(ElectionCampaignRequest) -> ElectionCampaignResponse [Campaign -> Campaign];
    ElectionClient.await_successor(ElectionAwaitSuccessorRequest) -> ElectionAwaitSuccessorResponse;
    ElectionClient.proclaim(ElectionProclaimRequest) -> ElectionProclaimResponse;
    ElectionClient.proclaim_once(ElectionProclaimOnceRequest) -> ElectionProclaimResponse;
    ElectionClient.leader(ElectionLeaderRequest) -> ElectionLeaderResponse;
    AccessClient.login(AccessLoginRequest) -> AccessLoginResponse;
    AccessClient.who_am_i(AccessWhoAmIRequest) -> AccessWhoAmIResponse;
    AccessClient.can(AccessCanRequest) -> AccessCanResponse;
    AccessClient.show(AccessShowRequest) -> AccessShowResponse;
    AccessClient.put_user(AccessPutUserRequest) -> AccessChangeResponse;
    AccessClient.delete_user(AccessDeleteUserRequest) -> AccessChangeResponse;
    AccessClient.put_role(AccessPutRoleRequest) -> AccessChangeResponse;
    AccessClient.delete_role(AccessDeleteRoleRequest) -> AccessChangeResponse;
    AccessClient.enforce(AccessEnforceRequest) -> AccessChangeResponse;
    QuotaClient.set(QuotaSetRequest) -> AccessChangeResponse;
    ClusterClient.status(ClusterStatusRequest) -> ClusterStatusResponse;
    ClusterClient.top(ClusterTopRequest) -> ClusterTopResponse;
    ClusterClient.file_checks(ClusterFileChecksRequest) -> ClusterFileChecksResponse;
    ClusterClient.members(ClusterMembersRequest) -> ClusterMembersResponse [Members -> Members];
    ClusterClient.add_learner(ClusterAddLearnerRequest) -> ClusterMembersResponse;
    ClusterClient.promote(ClusterPromoteRequest) -> ClusterMembersResponse;
    ClusterClient.remove(ClusterRemoveRequest) -> ClusterMembersResponse;
    ClusterClient.transfer_leader(ClusterTransferLeaderRequest) -> ClusterTransferLeaderResponse;
}

/// Whether a read returns few enough keys to try it on a link. If the response is still too large,
/// the member redirects the call to gRPC.
fn is_short(range: &v1::RangeRequest) -> bool {
    const FEW: u32 = 100;
    let one = range.range_end.is_empty() && !range.prefix && !range.from_key && !range.children;
    one || range.count_only || (1..=FEW).contains(&range.limit)
}
