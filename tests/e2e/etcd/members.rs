//! Changes of the members through etcd's API.

use ringfence_etcd::proto::etcdserverpb::{
    Member, MemberListRequest, MemberPromoteRequest, MemberRemoveRequest, cluster_client::ClusterClient,
};
use ringfence_harness::{TestCluster, cli::Cli, wait::until};

/// Returns each member's id, and whether it is a learner.
fn roles(members: &[Member]) -> Vec<(u64, bool)> {
    members.iter().map(|member| (member.id, member.is_learner)).collect()
}

#[tokio::test]
async fn an_etcd_client_promotes_a_learner_and_removes_it() {
    let mut cluster = TestCluster::of(TestCluster::steady(1)).await;
    cluster.restart_with_join(1).await;
    let cli = Cli::of(&cluster);
    let mut etcd = ClusterClient::new(cluster.raw(1).channel);
    let id = cluster.make_joining().unwrap();
    let promote = MemberPromoteRequest { id };
    let list = MemberListRequest { linearizable: true };
    assert_eq!(etcd.member_promote(promote).await.unwrap_err().message(), "etcdserver: member not found");

    cluster.node(id).spawn().unwrap();
    cli.add_learner(cluster.node(id)).await;
    assert_eq!(roles(&etcd.member_list(list).await.unwrap().into_inner().members), [(1, false), (id, true)]);

    until("the learner to catch up", async || etcd.member_promote(promote).await).await;
    assert_eq!(roles(&etcd.member_list(list).await.unwrap().into_inner().members), [(1, false), (id, false)]);
    let refusal = etcd.member_promote(promote).await.unwrap_err();
    assert_eq!(refusal.message(), "etcdserver: can only promote a learner member");

    let removed = etcd.member_remove(MemberRemoveRequest { id }).await.unwrap().into_inner();
    assert_eq!(roles(&removed.members), [(1, false)]);
    // The remaining member must be a majority by itself.
    cluster.retire(id).await.unwrap();
    cluster.raw(1).put("k", "v").await.unwrap();
}
