//! The features that feature level 2 adds for native clients: nested transactions, comparisons over
//! ranges, sorted ranges, moving a key to another session, and resizing a semaphore while it is
//! held.

use std::time::Duration;

use ringfence_client::{
    Compare, DeleteOptions, GetOptions, Op, OpResult, PutOptions, RangeResult, SessionOptions, SortBy, Txn,
};
use ringfence_harness::{TestCluster, cli::Cli, raw::text};
use serde_json::json;

use super::lock_sets::queue_has;

const LEVEL: &str = "the cluster has feature level 2";

fn keys(range: &RangeResult) -> Vec<&str> {
    range.kvs.iter().map(|kv| std::str::from_utf8(&kv.key).unwrap()).collect()
}

#[tokio::test]
async fn a_nested_transaction_compares_the_state_before_the_outer_one() {
    let cluster = TestCluster::start(1).await;
    let kv = cluster.client().await.kv();
    let create = Txn::new()
        .when(Compare::absent("jobs/").each_with_prefix())
        .then(Op::put("jobs/1", "first"))
        .otherwise(Op::get_with(GetOptions::prefix("jobs/").count_only()));
    let both = || Txn::new().then(Op::txn(create.clone())).then(Op::put("runs", "once more"));
    let first = kv.txn(both()).await.expect(LEVEL);
    let again = kv.txn(both()).await.unwrap();
    let inner = |result: &ringfence_client::TxnResult| match &result.results[0] {
        OpResult::Txn(inner) => (inner.succeeded, inner.revision, inner.results.clone()),
        other => panic!("{other:?}"),
    };
    assert!(first.succeeded && again.succeeded);
    assert!(matches!(&inner(&first), (true, revision, results) if *revision == first.revision && results.len() == 1));
    let (held, _, results) = inner(&again);
    assert!(!held && matches!(&results[..], [OpResult::Range(range)] if range.count == 1), "{results:?}");

    // A nested transaction must not write a key that its outer transaction also writes. The two
    // branches of one transaction may write the same key, since only one branch runs.
    let twice = Txn::new().then(Op::txn(Txn::new().then(Op::put("k", "1")))).then(Op::put("k", "2"));
    assert_eq!(kv.txn(twice).await.unwrap_err().kind(), "DUPLICATE_KEY");
    let either = Txn::new().then(Op::txn(Txn::new().then(Op::put("k", "1")).otherwise(Op::put("k", "2"))));
    assert!(kv.txn(either).await.unwrap().succeeded);
}

#[tokio::test]
async fn ranges_are_sorted_and_filtered_and_begin_anywhere() {
    let cluster = TestCluster::start(1).await;
    let kv = cluster.client().await.kv();
    let mut revisions = Vec::new();
    for (key, value) in [("a", "3"), ("b", "1"), ("c", "2"), ("a", "4")] {
        revisions.push(kv.put(key, value).await.unwrap().revision);
    }
    let read = async |options: GetOptions| kv.get_with(options).await.expect(LEVEL);
    assert_eq!(keys(&read(GetOptions::prefix("").sort_by(SortBy::Value)).await), ["b", "c", "a"]);
    let latest = read(GetOptions::prefix("").sort_by(SortBy::ModRevision).descending().limit(2)).await;
    assert_eq!((keys(&latest), latest.more, latest.count), (vec!["a", "c"], true, 3));
    assert_eq!(keys(&read(GetOptions::from_key("b")).await), ["b", "c"]);
    assert_eq!(keys(&read(GetOptions::prefix("").modified_in(revisions[1]..revisions[3])).await), ["b", "c"]);
    assert_eq!(keys(&read(GetOptions::prefix("").created_in(..=revisions[0])).await), ["a"]);
    assert_eq!(kv.delete_with(DeleteOptions::from_key("b")).await.unwrap().deleted, 2);

    let cli = Cli::of(&cluster);
    cli.text(&["kv", "put", "d", "0"]).await;
    assert_eq!(cli.text(&["kv", "list", "--sort", "value", "--keys-only"]).await, "d\na\n");
    let since = format!("{}..", revisions[3]);
    assert_eq!(cli.text(&["kv", "list", "--modified", &since, "--keys-only", "--reverse"]).await, "d\na\n");
}

#[tokio::test]
async fn a_key_moves_to_another_session_and_keeps_its_value() {
    let (cluster, client) = TestCluster::with_client(1).await;
    let (one, other) = (
        client.open_session(SessionOptions::new()).await.unwrap(),
        client.open_session(SessionOptions::new()).await.unwrap(),
    );
    let kv = client.kv();
    kv.put_with("job", "payload", PutOptions::new().bind(&one)).await.unwrap();
    kv.put_with("job", "", PutOptions::new().keep_value().bind(&other)).await.expect(LEVEL);
    one.close().await.unwrap();
    let job = kv.get("job").await.unwrap().expect("it is the other's");
    assert_eq!((&job.value[..], job.session, job.version), (&b"payload"[..], Some(other.id()), 2));
    kv.put_with("job", "done", PutOptions::new().keep_session()).await.unwrap();
    other.close().await.unwrap();
    assert_eq!(kv.get("job").await.unwrap(), None);
    assert_eq!(kv.put_with("job", "", PutOptions::new().keep_value()).await.unwrap_err().kind(), "KEY_ABSENT");

    let cli = Cli::of(&cluster);
    let refused = cli.run(&["--json", "kv", "put", "job", "--keep-value"]).await;
    assert!(text(&refused.stderr).contains("KEY_ABSENT"), "{refused:?}");
    let txn = json!({"then": [{"txn": {"if": [{"prefix": "jobs/", "version": 0}], "then": [{"put": {"key": "idle", "value": ""}}]}}]});
    let file = cluster.directory().join("txn.json");
    std::fs::write(&file, txn.to_string()).unwrap();
    let done = cli.object(&["kv", "txn", "--file", file.to_str().unwrap()]).await;
    assert_eq!(done["results"][0]["txn"]["results"][0]["put"]["key"], "idle", "{done}");
    cli.text(&["kv", "txn", "--if", "every absent(jobs/)", "--then", "put idle '' keep-value"]).await;
}

#[tokio::test]
async fn a_semaphore_grows_and_shrinks_while_it_is_held() {
    let (cluster, client) = TestCluster::with_client(1).await;
    let cli = Cli::of(&cluster);
    let claim = || client.lock("pool").permits(1).ttl(Duration::from_secs(600));
    let first = claim().acquire().await.unwrap();
    let second = tokio::spawn(claim().acquire());
    queue_has(&cluster, "pool", 1, 1).await;
    assert_eq!(cli.text(&["lock", "permits", "pool", "2"]).await, "up to 2 may hold pool\n");
    let second = second.await.unwrap().unwrap();
    // A claim with a different number of permits still joins the queue.
    let third = tokio::spawn(client.lock("pool").permits(7).ttl(Duration::from_secs(600)).acquire());
    queue_has(&cluster, "pool", 2, 1).await;

    client.locks().set_permits("pool", Some(1)).await.unwrap();
    queue_has(&cluster, "pool", 2, 1).await;
    let queue = client.locks().describe("pool", 0).await.unwrap();
    assert_eq!((queue.owning, queue.waiting), (2, 1));
    assert!(first.is_valid() && second.is_valid(), "current holders keep their permits");
    first.release().await.unwrap();
    queue_has(&cluster, "pool", 1, 1).await;
    second.release().await.unwrap();
    let third = third.await.unwrap().unwrap();
    assert_eq!(cli.object(&["lock", "show", "pool"]).await["permits"], 1);

    let refused = cli.run(&["lock", "permits", "pool", "--unset"]).await;
    assert!(text(&refused.stderr).contains("release them first"), "{refused:?}");
    third.release().await.unwrap();
    cli.text(&["lock", "permits", "pool", "--unset"]).await;
    assert_eq!(client.locks().describe("pool", 0).await.unwrap().permits, None);
}
