//! A member's heartbeats.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use ringfence_harness::{
    TestCluster,
    wait::{until, within},
};
use ringfence_proto::v1::{ClusterHeartbeatsRequest, ClusterHeartbeatsResponse, cluster_client::ClusterClient};
use tonic::Streaming;

async fn listen(cluster: &TestCluster, id: u64) -> Streaming<ClusterHeartbeatsResponse> {
    let mut client = ClusterClient::connect(cluster.node(id).endpoint()).await.unwrap();
    client.heartbeats(ClusterHeartbeatsRequest {}).await.unwrap().into_inner()
}

#[tokio::test]
async fn heartbeats_come_only_with_a_majority_and_end_at_a_stop() {
    let cluster = TestCluster::start(3).await;
    let member = cluster.follower().await;
    let mut heartbeats = listen(&cluster, member).await;
    for _ in 0..3 {
        let heartbeat = within("a heartbeat", heartbeats.message()).await.unwrap().unwrap();
        assert_eq!(heartbeat.header.unwrap().node_id, member);
        assert!(heartbeat.next_within_ms >= 450, "{heartbeat:?}");
    }

    let others = cluster.others(member);
    cluster.kill(others.clone()).await;
    let has_majority = Arc::new(AtomicBool::new(false));
    let (mut heartbeats, seen) = (listen(&cluster, member).await, has_majority.clone());
    let first = tokio::spawn(async move {
        heartbeats.message().await.unwrap().unwrap();
        (seen.load(Ordering::SeqCst), heartbeats)
    });
    let mut alone = cluster.raw(member);
    until("a refused read", async || alone.get("k").await.err().ok_or("it was answered")).await;
    has_majority.store(true, Ordering::SeqCst);
    cluster.revive(others[0]).await;
    let (had_majority, mut heartbeats) = within("the first heartbeat", first).await.unwrap();
    assert!(had_majority, "a member without a majority sent a heartbeat");

    let reading = async {
        loop {
            match heartbeats.message().await {
                Ok(Some(_)) => {}
                Ok(None) => panic!("the stream ended without a status"),
                Err(status) => return status,
            }
        }
    };
    let (end, stopped) = within("the stop", async { tokio::join!(reading, cluster.node(member).stop()) }).await;
    stopped.unwrap();
    assert!(end.message().contains("stopping"), "{end:?}");
}
