//! Hints that the command line picks by a member's message, because the reason code is too broad.
//!
//! Released command lines search for the same words. So if a new wording fails one of these tests,
//! restore the member's words.

use std::process::Stdio;

use ringfence_client::SessionOptions;
use ringfence_harness::{
    TestCluster,
    cli::{Cli, json_error, next, printed},
    wait::{PATIENCE, within},
};
use serde_json::Value;

use crate::common::{node, write_file};

#[track_caller]
fn assert_hint(failure: &Value, words: &str, hint: &str) {
    assert!(failure["message"].as_str().unwrap().contains(words), "{failure}");
    assert!(failure["next"].as_str().unwrap().contains(hint), "{failure}");
}

#[tokio::test]
async fn a_refused_write_to_zookeepers_tree_names_another_way() {
    let (cluster, client) = TestCluster::with_client(1).await;
    let session = client.open_session(SessionOptions::new().ttl(PATIENCE)).await.unwrap();
    session.import_nodes(vec![node("/a"), node("/a/b")]).await.unwrap();

    let cli = Cli::of(&cluster);
    assert_hint(&cli.fails(1, &["kv", "put", "zk/a", "1"]).await, "ZooKeeper's tree", "a key outside zk/");
    assert_hint(&cli.fails(1, &["kv", "delete", "zk/a"]).await, "ZooKeeper node", "deletes all nodes below KEY");
}

#[tokio::test]
async fn a_forbidden_watch_points_to_the_roles() {
    let cluster = TestCluster::start(1).await;
    let (home, empty_home) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let password: &str = &write_file(home.path(), "password", "wonderland\n");
    let (admin, anonymous) = (Cli::of(&cluster).at_home(home.path()), Cli::of(&cluster).at_home(empty_home.path()));
    let mut command = anonymous.command(&["--json", "watch", "app/", "--snapshot"]);
    let mut watch = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = printed(&mut watch);
    assert_eq!(next(&mut lines).await["event"], "snapshot_start");
    assert_eq!(next(&mut lines).await["event"], "snapshot_end");

    admin.text(&["access", "on", "--admin", "alice", "--password-file", password]).await;
    admin.text(&["login", "alice", "--password-file", password]).await;
    admin.text(&["kv", "put", "app/secret", "1"]).await;
    let ended = within("the end of the watch", watch.wait_with_output()).await.unwrap();
    assert_hint(&json_error(&ended), "access rules", "ringfence whoami");

    assert_hint(&anonymous.fails(1, &["watch", "app/"]).await, " may not read ", "ringfence whoami");
    assert_hint(&anonymous.fails(1, &["kv", "get", "app/secret"]).await, "login you may not read ", "ringfence login");
}
