//! The response header, which identifies the cluster and carries its term and revision.

use ringfence_proto::v1;

/// A response with a cluster header.
pub(crate) trait HasHeader {
    fn header(&self) -> Option<&v1::ResponseHeader>;

    /// The revision of the state that the response was made from.
    fn revision(&self) -> u64 {
        self.header().map(|header| header.revision).unwrap_or_default()
    }
}

macro_rules! has_header {
    ($($response:ident),* $(,)?) => {
        $(impl HasHeader for v1::$response {
            fn header(&self) -> Option<&v1::ResponseHeader> {
                self.header.as_ref()
            }
        })*
    };
}

has_header!(
    RangeResponse,
    PutResponse,
    DeleteResponse,
    TxnResponse,
    AdvanceResponse,
    ImportNodesResponse,
    SetNodeAclResponse,
    CompactResponse,
    HistoryResponse,
    KeyChangesResponse,
    KeyDiffResponse,
    KeyPurgeResponse,
    SessionOpenResponse,
    SessionRenewResponse,
    SessionCloseResponse,
    SessionDescribeResponse,
    SessionListResponse,
    LockAcquireResponse,
    LockAcquireAllResponse,
    LockReleaseResponse,
    LockValidateResponse,
    LockDescribeResponse,
    LockListResponse,
    LockHistoryResponse,
    LockKeysResponse,
    LockSetPermitsResponse,
    ElectionCampaignResponse,
    ElectionAwaitSuccessorResponse,
    ElectionProclaimResponse,
    ElectionLeaderResponse,
    WatchResponse,
    ClusterFileChecksResponse,
    ClusterStatusResponse,
    ClusterTopResponse,
    ClusterMembersResponse,
    ClusterTransferLeaderResponse,
    ClusterBackupResponse,
    AccessLoginResponse,
    AccessWhoAmIResponse,
    AccessCanResponse,
    AccessShowResponse,
    AccessChangeResponse,
);
