//! A disk that fills up while the server runs: the server reports it, exits with code 4, and loses
//! no acknowledged write.

use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

use ringfence_cluster::Cluster;
use ringfence_harness::{
    TestCluster, binaries,
    load::Load,
    wait::{PATIENCE, until},
};
use rustix::process::{Pid, Resource, Rlimit, prlimit};

/// The exit code of a server that can't continue.
const CANNOT_GO_ON: i32 = 4;
/// The file size limit that simulates a full disk. The server's text log stays far below it.
const FILE_BYTES_MAX: u64 = 128 * 1024;

/// Writes a wrapper that starts the server with SIGXFSZ ignored, so that a write beyond the size
/// limit fails with an error.
fn server(directory: &Path) -> PathBuf {
    let path = directory.join("server");
    let script = format!("#!/bin/sh\ntrap '' XFSZ\nexec '{}' \"$@\"\n", binaries::server().display());
    fs::write(&path, script).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
    path
}

/// Limits the size of this node's files from now on, as if its disk were full.
fn fill_disk(cluster: &TestCluster, id: u64) {
    let limit = Rlimit { current: Some(FILE_BYTES_MAX), maximum: Some(FILE_BYTES_MAX) };
    prlimit(Pid::from_raw(cluster.pid(id)), Resource::Fsize, limit).unwrap();
}

#[tokio::test]
async fn a_full_disk_ends_a_server_and_loses_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = TestCluster::of_program(Cluster::builder().nodes(1), &server(directory.path())).await;
    let mut node = cluster.raw(1);
    node.put("first", "v").await.unwrap();
    fill_disk(&cluster, 1);
    let large = "v".repeat(16 * 1024);
    let mut acknowledged = Vec::new();
    let refused = loop {
        let key = format!("k{:04}", acknowledged.len());
        match node.put(&key, &large).await {
            Ok(_) => acknowledged.push(key),
            Err(status) => break status,
        }
        assert!(acknowledged.len() < 10_000, "the limit must be felt");
    };
    cluster.node(1).ended(PATIENCE).await.unwrap();
    let log = cluster.node(1).log_tail(20);
    assert_eq!(cluster.node(1).exit_code(), Some(CANNOT_GO_ON), "{refused:?}: {log}");
    assert!(log.contains("can't go on: "), "{log}");
    assert!(!log.contains("panicked"), "{log}");

    // Restart the node without the limit.
    cluster.revive(1).await;
    let mut node = cluster.raw(1);
    assert_eq!(node.get("first").await.unwrap().as_deref(), Some("v"));
    for key in acknowledged {
        assert!(node.get(&key).await.unwrap() == Some(large.clone()), "{key} was acknowledged and is lost");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_others_go_on_without_a_leader_whose_disk_is_full() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = TestCluster::of_program(Cluster::builder().nodes(3), &server(directory.path())).await;
    let load = Load::start(&cluster, 4).await;
    load.progress(10).await;
    let leader = cluster.leader().await;
    fill_disk(&cluster, leader);
    // Large values reach the limit quickly.
    until("its disk to be full", async || {
        let written = cluster.raw(leader).put("large", &"v".repeat(64 * 1024)).await;
        if cluster.node(leader).has_died() { Ok(()) } else { Err(written) }
    })
    .await;
    cluster.node(leader).ended(PATIENCE).await.unwrap();
    assert_eq!(cluster.node(leader).exit_code(), Some(CANNOT_GO_ON), "{}", cluster.node(leader).log_tail(20));
    load.progress(10).await;
    cluster.revive(leader).await;
    load.progress(10).await;
    load.check(&cluster).await;
}
