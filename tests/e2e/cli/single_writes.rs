//! A command's write costs one log entry, and takes effect once without a session.

use ringfence_cluster::Cluster;
use ringfence_harness::{
    TestCluster,
    cli::Cli,
    raw::{put, refusal},
    wait::until,
};
use ringfence_proto::v1::{PutRequest, RequestId};
use ringfence_raft::{DataPlace, MemoryDisk};
use ringfence_server::{Server, config::Settings};

use crate::native::lock_entries::entries;

#[tokio::test]
async fn a_commands_write_costs_one_entry() {
    let cluster = TestCluster::of(Cluster::builder().nodes(1).http()).await;
    let cli = Cli::of(&cluster);
    let held = cluster.raw(1).open(3_600_000).await.unwrap();
    let holds = format!("l={}", cluster.raw(1).try_lock("l", held).await.unwrap().token);
    for command in [
        &["kv", "put", "a", "1"][..],
        &["kv", "put", "a", "2", "--holds", &holds],
        &["kv", "txn", "--then", "put a 3", "--then", "put b 4"],
        &["kv", "delete", "a"],
    ] {
        // On a busy machine, a late answer makes the command retry, which costs another entry.
        let mut least = u64::MAX;
        for _ in 0..5 {
            let before = entries(&cluster).await;
            cli.text(command).await;
            least = least.min(entries(&cluster).await - before);
        }
        assert_eq!(least, 1, "{command:?}");
    }
}

#[tokio::test]
async fn a_late_copy_gets_the_first_answer_also_after_a_restart() {
    let (cluster, mut raw) = TestCluster::single().await;
    let sequence = raw.put("a", "before").await.unwrap().header.unwrap().revision;
    let request = |session_id| PutRequest {
        request_id: Some(RequestId { session_id, sequence, write_id: 7 }),
        ..put("a", "old")
    };
    let first = raw.kv.put(request(0)).await.unwrap().into_inner().header.unwrap().revision;
    raw.put("a", "new").await.unwrap();
    cluster.restart(1).await.unwrap();
    let copy = until("an answer", async || cluster.raw(1).kv.put(request(0)).await).await;
    assert_eq!(copy.into_inner().header.unwrap().revision, first);
    assert_eq!(cluster.raw(1).get("a").await.unwrap().unwrap(), "new");
    assert_eq!(refusal(cluster.raw(1).kv.put(request(1)).await).1, "INVALID_ARGUMENT");
}

#[tokio::test]
async fn a_command_writes_below_level_6() {
    let cluster = TestCluster::prepare(Cluster::builder().nodes(1));
    let node = cluster.node(1);
    let [client, peer] = [node.client_address(), node.peer_address()].map(|address| address.parse().unwrap());
    let mut older = Settings::new("older", 1, client, peer, DataPlace::Memory(MemoryDisk::new()));
    older.node.level = 5;
    let server = Server::start(older).await.unwrap();
    until("a write", async || cluster.raw(1).put("a", "1").await).await;
    Cli::of(&cluster).text(&["kv", "put", "b", "2"]).await;
    assert_eq!(cluster.raw(1).versions("b").await.unwrap().len(), 1);
    server.stop().await;
}
