//! The fallback to gRPC when a member refuses links or doesn't answer on them.

use ringfence_client::Credentials;
use ringfence_client_fake::{Front, builder, connected};
use ringfence_link::{Kind, preface};
use tokio::io::AsyncReadExt as _;

#[tokio::test]
async fn a_member_without_links_is_asked_over_grpc() {
    let (fake, nodes, client) = connected().await;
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

#[tokio::test]
async fn a_token_goes_over_grpc_to_a_member_whose_links_know_no_tokens() {
    let mut front = Front::new().await;
    let client = builder(std::slice::from_ref(&front.node)).credentials(Credentials::token("secret")).build().unwrap();
    let put = tokio::spawn(async move { client.kv().put("a", "").await });
    let mut connection = front.connection().await;
    assert_eq!(preface::agree(&mut connection, &[Kind::Calls, Kind::Watches]).await.unwrap(), None);
    assert_eq!(connection.read(&mut [0]).await.unwrap(), 0, "the token must wait for the member's preface");
    put.await.unwrap().unwrap();
    assert_eq!(front.node.calls("put"), 1);
}
