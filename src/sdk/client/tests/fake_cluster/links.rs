//! The fallback to gRPC when a member refuses links or doesn't answer on them.

use ringfence_client_fake::{Front, client, cluster};

#[tokio::test]
async fn a_member_without_links_is_asked_over_grpc() {
    let (fake, nodes) = cluster();
    let client = client(&nodes).await;
    for _ in 0..3 {
        client.kv().put("a", "1").await.unwrap();
    }
    assert_eq!(fake.get(b"a").unwrap().version, 3);
    assert_eq!(nodes[0].calls("put"), 3);
}

#[tokio::test]
async fn the_client_falls_back_to_grpc_if_a_port_refuses_or_ignores_links() {
    for refuses in [true, false] {
        let mut front = Front::new().await;
        let kv = front.client.kv();
        let put = tokio::spawn(async move { kv.put("a", "").await });
        let connection = front.connection().await;
        let _silent = (!refuses).then_some(connection);
        put.await.unwrap().unwrap();
        assert_eq!(front.node.calls("put"), 1);
        let mut watcher = front.client.watch(ringfence_client::WatchOptions::key("a")).await.unwrap();
        front.client.kv().put("a", "").await.unwrap();
        assert!(watcher.next().await.unwrap().is_ok());
    }
}
