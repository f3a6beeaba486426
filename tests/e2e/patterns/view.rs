//! A view's contents match the cluster's state at the view's revision.

use ringfence_client::{Client, Op, Txn, WatchItem, WatchOptions};
use ringfence_harness::{
    TestCluster,
    wait::{until, within},
};
use ringfence_patterns::View;

async fn prices(client: &Client) -> View<u64> {
    View::open(client, "prices/", |kv| serde_json::from_slice(&kv.value)).await.unwrap()
}

#[tokio::test]
async fn a_view_sees_own_writes_and_lists_unreadable_values() {
    let (_cluster, client) = TestCluster::with_client(1).await;
    let kv = client.kv();
    kv.put("prices/tea", "3").await.unwrap();
    let early = prices(&client).await;
    assert_eq!(early.get("tea").as_deref(), Some(&3));

    kv.put("prices/tea", "three").await.unwrap();
    kv.put(b"prices/\xff", "1").await.unwrap();
    kv.put("prices/rum", "9").await.unwrap();
    let outside = kv.put("elsewhere", "").await.unwrap();
    within("a revision outside the prefix", early.wait_for(outside.revision)).await;
    for view in [&early, &prices(&client).await] {
        assert_eq!(view.entries(), [("rum".to_owned(), 9.into())]);
        assert_eq!(view.unreadable().iter().map(|(key, _)| key).collect::<Vec<_>>(), ["tea", "\u{fffd}"]);
    }

    let txn = Txn::new().then(Op::put("prices/tea", "4")).then(Op::delete("prices/rum"));
    within("the transaction", early.wait_for(kv.txn(txn).await.unwrap().revision)).await;
    assert_eq!((early.entries(), early.unreadable().len()), (vec![("tea".to_owned(), 4.into())], 1));
}

#[tokio::test]
async fn a_view_keeps_its_contents_in_an_outage_and_catches_up() {
    let (cluster, client) = TestCluster::with_client(1).await;
    client.kv().put("prices/tea", "3").await.unwrap();
    let view = prices(&client).await;
    cluster.kill_all().await.unwrap();
    until("the view to notice", async || view.behind().ok_or("not yet")).await;
    assert_eq!(view.get("tea").as_deref(), Some(&3));

    cluster.revive(1).await;
    let kv = cluster.client().await.kv();
    let revision = kv.advance(kv.delete("prices/tea").await.unwrap().revision + 100).await.unwrap();
    within("the view to catch up", view.wait_for(revision)).await;
    assert!(view.is_empty());
}

#[tokio::test]
async fn a_watcher_gets_progress_when_it_asks() {
    let (_cluster, client) = TestCluster::with_client(1).await;
    // The first watches run over links. Once the client's links are used up, later watches use
    // gRPC.
    let mut watchers = Vec::new();
    for _ in 0..40 {
        watchers.push(client.watch(WatchOptions::key("quiet")).await.unwrap());
    }
    // The regular progress reports come only every five seconds, so these rounds finish in time
    // only if requests for progress work.
    within("all rounds", async {
        for index in [0, 39].repeat(20) {
            let (watcher, written) = (&mut watchers[index], client.kv().put("elsewhere", "").await.unwrap());
            while watcher.next_revision() <= written.revision {
                watcher.request_progress();
                assert!(matches!(watcher.next().await, Some(Ok(WatchItem::Progress(_)))));
            }
        }
    })
    .await;
}
