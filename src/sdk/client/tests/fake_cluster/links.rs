//! The use of gRPC when a member refuses links or doesn't answer on them, and for a lock's watch.

use std::time::Duration;

use ringfence_client::{Credentials, Error};
use ringfence_client_fake::{Front, builder, connected, over_grpc};
use ringfence_link::{Kind, preface};
use ringfence_proto::v1::PipelineResponse;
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
    // A numbered write may be sent twice, because the wait for the link uses up its first attempt.
    let unnumbered = builder(std::slice::from_ref(&front.node)).numbered_writes(false);
    let client = unnumbered.credentials(Credentials::token("secret")).build().unwrap();
    let put = tokio::spawn(async move { client.kv().put("a", "").await });
    let mut connection = front.connection().await;
    assert_eq!(preface::agree(&mut connection, &[Kind::Calls, Kind::Watches]).await.unwrap(), None);
    assert_eq!(connection.read(&mut [0]).await.unwrap(), 0, "the token must wait for the member's preface");
    put.await.unwrap().unwrap();
    assert_eq!(front.node.calls("put"), 1);
}

#[tokio::test]
async fn holding_a_lock_opens_no_connection_of_its_own() {
    let mut front = Front::new().await;
    let (world, client) = (front.world.clone(), front.client.clone());
    let mut locks = tokio::spawn(async move {
        for _ in 0..20 {
            let robbed = client.lock("l").ttl(Duration::from_secs(600)).run(|_| async {
                world.release(&"l".into(), |_| true);
                std::future::pending::<Result<(), Error>>().await
            });
            assert!(matches!(robbed.await, Err(Error::NotHeld { .. })), "only its watch tells the holder");
        }
    });
    let mut link = front.calls().await;
    loop {
        tokio::select! {
            biased;
            done = &mut locks => break done.unwrap(),
            Some(calls) = link.next() => link.say(PipelineResponse { answers: over_grpc(calls), ..Default::default() }),
            mut other = front.connection() => {
                let kind = preface::agree(&mut other, &[Kind::Watches]).await;
                assert_ne!(kind.ok().flatten(), Some(Kind::Watches));
            }
        }
    }
    assert!(front.accepted() < 20, "{} connections", front.accepted());
}
