//! Imports and large deletions of ZooKeeper nodes through the native API. Importing from a real
//! ZooKeeper is tested in zookeeper/moving_in.py.

use ringfence_client::{Error, ImportedNode, SessionOptions};
use ringfence_harness::{TestCluster, cli::Cli, wait::PATIENCE};

use crate::common::node;

#[tokio::test]
async fn an_import_writes_differences_while_its_session_lives() {
    let (_cluster, client) = TestCluster::with_client(1).await;
    let session = client.open_session(SessionOptions::new().ttl(PATIENCE)).await.unwrap();
    assert_eq!(session.import_nodes(vec![node("/a"), node("/a/b")]).await.unwrap(), 2);
    assert_eq!(session.import_nodes(vec![ImportedNode { creates: 7, ..node("/a") }, node("/a/b")]).await.unwrap(), 1);
    for bad in [node("/c"), node("relative"), node("/no/parent"), ImportedNode { acl: Vec::new(), ..node("/d") }] {
        assert_eq!(session.import_nodes(vec![node("/c"), bad]).await.unwrap_err().kind(), "INVALID_ARGUMENT");
    }
    client.sessions().close(session.id()).await.unwrap();
    assert!(matches!(session.import_nodes(vec![node("/c")]).await, Err(Error::SessionLost { .. })));
    assert_eq!(client.kv().get("zk/c").await.unwrap(), None);
}

#[tokio::test]
async fn the_command_line_deletes_more_nodes_than_one_deletion_takes() {
    let cluster = TestCluster::start(1).await;
    let client = cluster.client().await.with_deadline(PATIENCE);
    let session = client.open_session(SessionOptions::new().ttl(PATIENCE)).await.unwrap();
    session.import_nodes(vec![node("/big"), node("/big0")]).await.unwrap();
    for parent in 0..7 {
        let children = (1..1500).map(|child| node(format!("/big/{parent}/{child}")));
        session.import_nodes([node(format!("/big/{parent}"))].into_iter().chain(children).collect()).await.unwrap();
    }
    let cli = Cli::of(&cluster);
    assert_eq!(cli.fails(1, &["kv", "delete", "zk/big"]).await["error"], "INVALID_RANGE");
    assert_eq!(cli.object(&["--timeout", "60s", "kv", "delete", "zk/big/", "--prefix"]).await["deleted"], 10_500);
    assert_eq!(cli.object(&["kv", "list", "zk/big", "--count"]).await["count"], 2);
}
