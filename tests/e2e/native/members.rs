//! Members over raw gRPC: every member accepts every call and reports its status, and leadership is
//! transferred on request.

use std::collections::BTreeSet;

use ringfence_harness::{
    TestCluster,
    raw::{Raw, describe, refusal, release},
    wait::{poll, until, within},
};
use ringfence_proto::v1::*;

#[tokio::test]
async fn any_member_takes_any_call() {
    let cluster = TestCluster::start(3).await;
    let mut nodes: Vec<Raw> = cluster.ids().into_iter().map(|id| cluster.raw(id)).collect();
    for writer in 0..3 {
        let key = format!("from-{writer}");
        let session_id = nodes[writer].open(60_000).await.unwrap();
        nodes[writer].put(&key, "x").await.unwrap();
        let claim = nodes[writer].try_lock(&key, session_id).await.unwrap();
        for node in &mut nodes {
            assert_eq!(node.get(&key).await.unwrap().as_deref(), Some("x"), "a linearizable read sees every write");
            assert!(node.owns(&key, claim.token).await.unwrap());
            node.session.describe(describe(session_id)).await.unwrap();
        }
        // Renew, release and close through a member that hasn't been involved so far.
        let other = &mut nodes[(writer + 1) % 3];
        let renewal = SessionRenewRequest { session_ids: vec![session_id], request: 1 };
        let mut answers = other.session.renew(tokio_stream::iter([renewal])).await.unwrap().into_inner();
        assert!(within("a renewal", answers.message()).await.unwrap().unwrap().renewals[0].alive);
        let release = release(&key, session_id, claim.token);
        other.lock.release(release).await.unwrap();
        other.session.close(SessionCloseRequest { session_id, outcome: None }).await.unwrap();
    }
    cluster.settle().await;
}

#[tokio::test]
async fn every_member_reports_the_status_of_all() {
    let cluster = TestCluster::start(3).await;
    let mut nodes: Vec<Raw> = cluster.ids().into_iter().map(|id| cluster.raw(id)).collect();
    let mut clusters = BTreeSet::new();
    for node in &mut nodes {
        let header = node.list("").await.unwrap().header.unwrap();
        clusters.insert(header.cluster_id);
        let members = node.cluster.members(ClusterMembersRequest::default()).await.unwrap().into_inner();
        assert_eq!(members.members.iter().map(|member| member.node_id).collect::<Vec<_>>(), [1, 2, 3]);
        let status = node.cluster.status(ClusterStatusRequest::default()).await.unwrap().into_inner();
        assert_eq!(status.members.len(), 3);
        assert!(status.leader != 0 && status.members.iter().all(|member| member.reachable), "{status:?}");
    }
    assert_eq!(clusters.len(), 1);
}

#[tokio::test]
async fn the_feature_level_is_raised_when_all_members_answer() {
    let cluster = TestCluster::start(3).await;
    cluster.level().await;
    for id in cluster.ids() {
        let status = cluster.raw(id).status().await.unwrap();
        assert!(status.level > 0 && status.cluster_level == status.level, "{status:?}");
    }
    // The level is replicated state: it survives a restart of all members, even before a leader
    // could raise it again.
    cluster.kill_all().await.unwrap();
    cluster.spawn([1, 2]);
    cluster.until_status(1, "the level to be back with two", |status| status.cluster_level == status.level).await;
}

#[tokio::test]
async fn leadership_is_handed_over_on_request() {
    let cluster = TestCluster::start(3).await;
    let leader = cluster.leader().await;
    let heir = leader % 3 + 1;
    // Send the request to a member that is neither the leader nor the target.
    let mut node = cluster.raw(heir % 3 + 1);
    node.put("before", "x").await.unwrap();
    // On a busy machine another member may win the election. The call then fails and is retried.
    let transfer = ClusterTransferLeaderRequest { node_id: heir };
    until("the heir to lead", async || {
        let reported = node.cluster.transfer_leader(transfer).await?;
        assert_eq!(reported.into_inner().leader, heir);
        Ok::<_, tonic::Status>(())
    })
    .await;
    poll("the members to follow it", async || cluster.leader().await, |leader| *leader == heir).await;
    assert_eq!(node.get("before").await.unwrap().as_deref(), Some("x"));
    node.put("after", "x").await.unwrap();
    let nobody = node.cluster.transfer_leader(ClusterTransferLeaderRequest { node_id: 99 }).await;
    assert_eq!(refusal(nobody).1, "MEMBER_UNKNOWN");
}

#[tokio::test]
async fn health_and_reflection_are_the_standard_ones() {
    use tonic_health::pb::{HealthCheckRequest, health_check_response::ServingStatus, health_client::HealthClient};
    use tonic_reflection::pb::v1::{
        ServerReflectionRequest, server_reflection_client::ServerReflectionClient,
        server_reflection_request::MessageRequest, server_reflection_response::MessageResponse,
    };
    let cluster = TestCluster::start(1).await;
    let channel = cluster.raw(1).channel;
    let mut health = HealthClient::new(channel.clone());
    for service in ["", "ringfence.v1.Kv", "ringfence.v1.Lock"] {
        let request = HealthCheckRequest { service: service.to_owned() };
        let check = async || health.check(request.clone()).await.ok().map(|answer| answer.get_ref().status());
        poll("the service to be healthy", check, |status| *status == Some(ServingStatus::Serving)).await;
    }
    let request = ServerReflectionRequest {
        host: String::new(),
        message_request: Some(MessageRequest::ListServices(String::new())),
    };
    let mut reflection = ServerReflectionClient::new(channel);
    let mut answers = reflection.server_reflection_info(tokio_stream::iter([request])).await.unwrap().into_inner();
    let answer = within("the reflection", answers.message()).await.unwrap().unwrap();
    let Some(MessageResponse::ListServicesResponse(list)) = answer.message_response else { panic!("{answer:?}") };
    let names: BTreeSet<String> = list.service.into_iter().map(|service| service.name).collect();
    for service in ["Cluster", "Election", "KeyHistory", "Kv", "Lock", "LockHistory", "Pipeline", "Session", "Watch"] {
        assert!(names.contains(&format!("ringfence.v1.{service}")), "{names:?}");
    }
}
