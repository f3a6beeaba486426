//! The fake `Cluster` service. It only lists the members and the leader.

use ringfence_proto::v1;
use ringfence_proto::v1::cluster_server::Cluster;
use tonic::{Request, Status};

use super::{Member, Reply, not_implemented};

#[tonic::async_trait]
impl Cluster for Member {
    type BackupStream = futures::stream::Empty<Result<v1::ClusterBackupResponse, Status>>;

    async fn backup(&self, _: Request<v1::ClusterBackupRequest>) -> Reply<Self::BackupStream> {
        not_implemented()
    }

    type StaleBackupStream = Self::BackupStream;

    async fn stale_backup(&self, _: Request<v1::ClusterBackupRequest>) -> Reply<Self::BackupStream> {
        not_implemented()
    }

    async fn file_checks(&self, _: Request<v1::ClusterFileChecksRequest>) -> Reply<v1::ClusterFileChecksResponse> {
        not_implemented()
    }

    async fn top(&self, _: Request<v1::ClusterTopRequest>) -> Reply<v1::ClusterTopResponse> {
        not_implemented()
    }

    type HeartbeatsStream = futures::stream::Empty<Result<v1::ClusterHeartbeatsResponse, Status>>;

    async fn heartbeats(&self, _: Request<v1::ClusterHeartbeatsRequest>) -> Reply<Self::HeartbeatsStream> {
        not_implemented()
    }

    async fn members(&self, _: Request<v1::ClusterMembersRequest>) -> Reply<v1::ClusterMembersResponse> {
        self.serve("members", async || {
            Ok(v1::ClusterMembersResponse {
                header: self.header(),
                members: self.cluster.members(),
                leader: self.cluster.leader(),
                level: self.cluster.level(),
            })
        })
        .await
    }

    async fn status(&self, _: Request<v1::ClusterStatusRequest>) -> Reply<v1::ClusterStatusResponse> {
        not_implemented()
    }

    async fn add_learner(&self, _: Request<v1::ClusterAddLearnerRequest>) -> Reply<v1::ClusterMembersResponse> {
        not_implemented()
    }

    async fn promote(&self, _: Request<v1::ClusterPromoteRequest>) -> Reply<v1::ClusterMembersResponse> {
        not_implemented()
    }

    async fn remove(&self, _: Request<v1::ClusterRemoveRequest>) -> Reply<v1::ClusterMembersResponse> {
        not_implemented()
    }

    async fn transfer_leader(
        &self,
        _: Request<v1::ClusterTransferLeaderRequest>,
    ) -> Reply<v1::ClusterTransferLeaderResponse> {
        not_implemented()
    }
}
