//! The cluster membership API, for operators.

use ringfence_proto::v1;

use super::{
    convert::{cluster_status, members},
    types::{ClusterStatus, Members},
};
use crate::{
    call::{Plan, Result, Safety},
    session::Client,
    wire::UnaryRequest,
};

/// The cluster membership API. From [`Client::cluster`].
#[derive(Clone, Debug)]
pub struct Cluster {
    pub(super) client: Client,
}

impl Client {
    /// Returns the cluster membership API.
    pub fn cluster(&self) -> Cluster {
        Cluster { client: self.clone() }
    }
}

impl Cluster {
    /// Returns the cluster's status as one member sees it. Unless `local` is set, that member also
    /// asks the other members for their status, and waits up to a second for them. Never waits for
    /// a leader.
    ///
    /// # Errors
    /// [`Error::Unavailable`](crate::Error::Unavailable) if no member answers.
    pub async fn status(&self, local: bool) -> Result<ClusterStatus> {
        let plan = self.client.read("cluster status");
        Ok(cluster_status(self.client.call(plan, v1::ClusterStatusRequest { local }).await?.body))
    }

    /// Like [`Cluster::status`] for all members, but also returns their statuses as they sent them.
    /// Only for the `ringfence` command.
    #[doc(hidden)]
    pub async fn status_as_sent(&self) -> Result<(ClusterStatus, Vec<v1::MemberStatus>)> {
        let plan = self.client.read("cluster status");
        let answer = self.client.call(plan, v1::ClusterStatusRequest { local: false }).await?.body;
        Ok((cluster_status(answer.clone()), answer.members))
    }

    /// Says when each member last checked its files. Only for the `ringfence` command.
    #[doc(hidden)]
    pub async fn file_checks(&self) -> Result<Vec<v1::FileChecks>> {
        let plan = self.client.read("file checks");
        Ok(self.client.call(plan, v1::ClusterFileChecksRequest {}).await?.body.members)
    }

    /// Lists the busiest callers of the last minute on all members, as the protocol's message.
    /// `limit` is 1 to 500. Never waits for a leader.
    ///
    /// # Errors
    /// The refusal `FORBIDDEN` if roles are on, and the caller isn't an admin.
    /// [`Error::Unavailable`](crate::Error::Unavailable) if no member answers.
    pub async fn top(&self, order: v1::CallerOrder, limit: u32) -> Result<v1::ClusterTopResponse> {
        let plan = self.client.read("cluster top");
        Ok(self.client.call(plan, v1::ClusterTopRequest { order: order.into(), limit }).await?.body)
    }

    /// The members of the cluster.
    ///
    /// # Errors
    /// The errors of any read.
    pub async fn members(&self) -> Result<Members> {
        self.client.ask_members(self.client.consistency().0).await.map(members)
    }

    /// Adds a member that receives the log and doesn't vote. The addresses are `host:port`.
    ///
    /// # Errors
    /// Refusals `MEMBER_EXISTS`, `INVALID_ADDRESS`.
    pub async fn add_learner(&self, id: u64, client_address: &str, peer_address: &str) -> Result<Members> {
        let request = v1::ClusterAddLearnerRequest {
            node_id: id,
            client_address: client_address.to_owned(),
            peer_address: peer_address.to_owned(),
        };
        self.change(self.client.write("add learner", Safety::Once), request).await
    }

    /// Promotes a learner to a voter. With `force`, the call succeeds even if the learner lags far
    /// behind or doesn't answer, or if a founder's settings are unsafe.
    ///
    /// # Errors
    /// Refusals `MEMBER_UNKNOWN`, `LEARNER_LAGS`, `UNSAFE_FOUNDING`.
    pub async fn promote(&self, id: u64, force: bool) -> Result<Members> {
        let request = v1::ClusterPromoteRequest { node_id: id, force };
        self.change(self.client.write("promote", Safety::Once), request).await
    }

    /// Removes a member. If that member is the leader, it first transfers leadership. With `force`,
    /// the call succeeds even if the remaining voters don't answer. Writes then stop until a
    /// majority of those voters is reachable again.
    ///
    /// # Errors
    /// Refusals `MEMBER_UNKNOWN`, `LAST_VOTER`, `QUORUM_AT_RISK`.
    pub async fn remove(&self, id: u64, force: bool) -> Result<Members> {
        let request = v1::ClusterRemoveRequest { node_id: id, force };
        self.change(self.client.write("remove", Safety::Once), request).await
    }

    /// Transfers leadership to the voter `id`, or to the most up-to-date voter if `id` is `None`.
    /// Returns the new leader's id.
    ///
    /// # Errors
    /// Refusals `MEMBER_UNKNOWN`, `NOT_A_VOTER`.
    pub async fn transfer_leader(&self, id: Option<u64>) -> Result<u64> {
        let request = v1::ClusterTransferLeaderRequest { node_id: id.unwrap_or_default() };
        let answer = self.client.call(self.client.write("transfer leader", Safety::Once), request).await?;
        self.client.dispatcher().refresh_soon();
        Ok(answer.body.leader)
    }

    /// Sends a membership change, and updates the client's member list from the response.
    async fn change<Q>(&self, plan: Plan, request: Q) -> Result<Members>
    where
        Q: UnaryRequest<Answer = v1::ClusterMembersResponse>,
    {
        let answer = self.client.call(plan, request).await?.body;
        self.client.dispatcher().learn(answer.clone());
        Ok(members(answer))
    }
}
