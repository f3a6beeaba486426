//! A transaction or a list of holders delivers all that it reads, or says which are missing.

use ringfence_client::{Client, Compare, DeleteOptions, GetOptions, Op, OpResult, RangeResult, Txn};
use ringfence_cluster::Cluster;
use ringfence_harness::{
    TestCluster,
    cli::Cli,
    raw::{acquire, bytes, delete, prefix, put, refusal},
    wait::until,
};
use ringfence_proto::v1::{
    DeleteRequest, LockAcquireRequest, LockMode, RequestId, TxnOp, TxnRequest, txn_op, txn_op_response,
};
use ringfence_raft::{DataPlace, MemoryDisk};
use ringfence_server::{Server, config::Settings};

/// Writes keys `jobs/00000` and so on, with values of this size.
async fn add_jobs(client: &Client, count: usize, bytes: usize) {
    for numbers in Vec::from_iter(0..count).chunks(((1 << 20) / bytes).min(128)) {
        let puts = numbers.iter().map(|number| Op::put(format!("jobs/{number:05}"), vec![b'x'; bytes]));
        client.kv().txn(puts.fold(Txn::new(), Txn::then)).await.unwrap();
    }
}

async fn jobs_left(client: &Client) -> u64 {
    client.kv().get_with(jobs().count_only()).await.unwrap().count
}

fn jobs() -> GetOptions {
    GetOptions::prefix("jobs/")
}

/// Runs a transaction, and returns its first result.
async fn listed(client: &Client, txn: Txn) -> RangeResult {
    match client.kv().txn(txn).await.unwrap().results.remove(0) {
        OpResult::Range(range) => range,
        other => panic!("{other:?}"),
    }
}

async fn is_refused(client: &Client, txn: Txn) {
    let error = client.kv().txn(txn).await.map(drop).unwrap_err();
    assert_eq!(error.kind().to_uppercase(), "LIMIT_EXCEEDED", "{error}");
}

#[tokio::test]
async fn a_transaction_whose_reads_are_too_large_writes_nothing() {
    let (cluster, cli) = Cli::with_cluster(1).await;
    let client = cluster.client().await;
    add_jobs(&client, 4, 1 << 20).await;
    let list = |options| Txn::new().then(Op::get_with(options));
    let clear = || Op::delete_with(DeleteOptions::prefix("jobs/"));
    let gets = (0..4).map(|number| Op::get(format!("jobs/{number:05}"))).fold(Txn::new(), Txn::then);
    for txn in [
        list(jobs()).then(clear()),
        list(jobs().limit(4)).then(clear()),
        list(jobs()).then(Op::txn(Txn::new().then(clear()))),
        Txn::new().then(Op::txn(list(jobs()))).then(clear()),
        gets,
    ] {
        is_refused(&client, txn).await;
    }
    let command = ["kv", "txn", "--then", "list jobs/", "--then", "delete jobs/ prefix"];
    assert_eq!(cli.fails(1, &command).await["error"], "LIMIT_EXCEEDED");
    assert_eq!(jobs_left(&client).await, 4);

    // A list that runs without a write is paged, also if the other branch would write.
    let unless_empty = Txn::new().when(Compare::absent("jobs/00000")).then(clear()).otherwise(Op::get_with(jobs()));
    let page = listed(&client, unless_empty).await;
    assert_eq!((page.kvs.len(), page.more), (2, true));
    let cut = cli.fails(1, &["kv", "txn", "--then", "get none", "--then", "list jobs/"]).await;
    assert_eq!(cut["error"], "INCOMPLETE");
    assert!(cut.to_string().contains("2 of the 4 keys of operation 2"), "{cut}");

    // Reaching the caller's own limit is no fault.
    cli.text(&["kv", "txn", "--then", "list jobs/ limit=2", "--then", "put seen 2"]).await;
    assert_eq!(listed(&client, list(jobs().keys_only()).then(clear())).await.kvs.len(), 4);
    assert_eq!(jobs_left(&client).await, 0);
}

#[tokio::test]
async fn a_list_without_a_limit_means_all_keys_in_a_transaction_that_writes() {
    let cluster = TestCluster::start(1).await;
    let client = cluster.client().await;
    add_jobs(&client, 10_001, 1).await;
    let txn = |options| Txn::new().then(Op::get_with(options)).then(Op::delete("jobs/10000"));
    is_refused(&client, txn(jobs())).await;
    let page = listed(&client, txn(jobs().limit(10_000))).await;
    assert_eq!((page.kvs.len(), page.more), (10_000, true));
    let all = listed(&client, txn(jobs())).await;
    assert_eq!((all.kvs.len(), all.more), (10_000, false));
}

#[tokio::test]
async fn many_small_entries_are_delivered_or_refused_before_the_write() {
    let cluster = TestCluster::start(1).await;
    let client = cluster.client().await;
    add_jobs(&client, 10_000, 1).await;
    let lists = |count| (0..count).map(|_| Op::get_with(jobs())).fold(Txn::new(), Txn::then);
    let clear = || Op::delete_with(DeleteOptions::prefix("jobs/").prev());
    // Their keys and values take less than 3 MiB, and their other fields more.
    is_refused(&client, lists(20).then(clear())).await;
    assert_eq!(jobs_left(&client).await, 10_000);

    // The client would repeat a slow call, and this answer is too large to be kept for that.
    let mut ops = vec![txn_op::Op::Range(prefix("jobs/")); 3];
    ops.push(txn_op::Op::Delete(DeleteRequest { prefix: true, prev_kv: true, ..delete("jobs/") }));
    let then = ops.into_iter().map(|op| TxnOp { op: Some(op) }).collect();
    let answer = cluster.raw(1).kv.txn(TxnRequest { then, ..Default::default() }).await.unwrap().into_inner();
    let delivered = answer.responses.iter().map(|response| match &response.op {
        Some(txn_op_response::Op::Range(range)) => range.kvs.len(),
        Some(txn_op_response::Op::Delete(deletion)) => deletion.prev_kvs.len(),
        other => panic!("{other:?}"),
    });
    assert_eq!(Vec::from_iter(delivered), [10_000; 4]);
}

#[tokio::test]
async fn the_keys_of_puts_count_towards_the_answer() {
    let cluster = TestCluster::start(1).await;
    let client = cluster.client().await;
    add_jobs(&client, 3, 1_000_000).await;
    let puts =
        |first| (first..first + 128).map(|number| Op::put(format!("{number:4000}"), "")).fold(Txn::new(), Txn::then);
    let long_keys = || [0, 128, 256].map(puts).map(Op::txn).into_iter().fold(Txn::new(), Txn::then);
    is_refused(&client, long_keys().then(Op::get_with(jobs()))).await;
    is_refused(&client, long_keys().then(Op::delete_with(DeleteOptions::prefix("jobs/").prev()))).await;
    assert_eq!(client.kv().get_with(GetOptions::prefix("").count_only()).await.unwrap().count, 3);
}

#[tokio::test]
async fn a_retry_gets_its_first_answer_after_the_level_has_risen() {
    let cluster = TestCluster::prepare(Cluster::builder().nodes(1));
    let (node, disk) = (cluster.node(1), MemoryDisk::new());
    let [client, peer] = [node.client_address(), node.peer_address()].map(|address| address.parse().unwrap());
    let newest = Settings::new("upgraded", 1, client, peer, DataPlace::Memory(disk));
    let mut older = newest.clone();
    older.node.level = 5;
    let server = Server::start(older).await.unwrap();
    let session_id = until("a session", async || cluster.raw(1).open(600_000).await).await;
    let request = |value| {
        let then = [txn_op::Op::Range(prefix("a")), txn_op::Op::Put(put("a", value))].map(|op| TxnOp { op: Some(op) });
        TxnRequest {
            then: then.into(),
            request_id: Some(RequestId { session_id, sequence: 1, write_id: 0 }),
            ..Default::default()
        }
    };
    let first = cluster.raw(1).kv.txn(request("1")).await.unwrap().into_inner();
    server.stop().await;

    let level = newest.node.level;
    let server = Server::start(newest).await.unwrap();
    until("the level to rise", async || Some(server.replica().level()).filter(|now| *now < level).map_or(Ok(()), Err))
        .await;
    let mut node = cluster.raw(1);
    assert_eq!(node.kv.txn(request("1")).await.unwrap().into_inner().responses, first.responses);
    assert_eq!(refusal(node.kv.txn(request("2")).await).1, "SEQUENCE_REUSED");
    assert_eq!(node.versions("a").await.unwrap().len(), 1);
    server.stop().await;
}

#[tokio::test]
async fn a_list_of_holders_is_whole_or_fails() {
    let (cluster, client) = TestCluster::with_client(1).await;
    let session = cluster.raw(1).open(3_600_000).await.unwrap();
    let raw = cluster.raw(1);
    let hold = async |number: usize| {
        let suffix = bytes(&number.to_string());
        let request = LockAcquireRequest { suffix, mode: LockMode::Shared.into(), ..acquire("l", session) };
        raw.clone().lock.acquire(request).await.unwrap();
    };
    for first in (0..1000).step_by(50) {
        futures::future::join_all((first..first + 50).map(&hold)).await;
    }
    assert_eq!(client.locks().owners("l").await.unwrap().len(), 1000);
    hold(1000).await;
    let error = client.locks().owners("l").await.map(drop).unwrap_err();
    assert!(error.to_string().contains("1001 holders"), "{error}");
}
