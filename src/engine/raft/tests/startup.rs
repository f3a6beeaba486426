//! Tests that a node refuses to start on an unsuitable disk, and checks the error messages.

use openraft::storage::RaftLogStorage as _;
use ringfence_consensus::Membership as _;
use ringfence_replica::Replica;

use super::{
    fixtures::{blank, log_id, open_disk, voters_since},
    harness::*,
};
use crate::{
    DataPlace, NodeSettings, StartError,
    types::{Flushed, SnapshotMeta, Vote},
};

async fn refusal(settings: NodeSettings) -> StartError {
    start(settings).await.err().expect("it starts")
}

async fn one_with_data(plan: Plan) -> Plan {
    let nodes = plan.start_cluster().await;
    put_many(&nodes, "k", 30, b"v").await;
    stop_all(nodes).await;
    plan
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_of_another_cluster_or_node_is_refused() {
    let plan = one_with_data(Plan::on_sled(1)).await;
    let error = refusal(NodeSettings { cluster: CLUSTER + 1, ..plan.settings(1) }).await;
    assert!(matches!(error, StartError::OtherCluster { found: CLUSTER, .. }), "{error}");
    assert!(error.to_string().contains("another cluster"), "{error}");

    let error = refusal(NodeSettings { id: 2, ..plan.settings(1) }).await;
    assert!(matches!(error, StartError::OtherNode { found: 1, expected: 2, .. }), "{error}");

    // The refused starts damaged nothing.
    let running = plan.start(1).await;
    put_everywhere(std::slice::from_ref(&running), "last", "v").await;
    assert!(value(&running, "k29").is_some());
    running.stop().await;
}

#[tokio::test]
async fn a_restarted_node_reports_its_stored_term_and_log_at_once() {
    let plan = one_with_data(Plan::on_sled(1)).await;
    let running = plan.start(1).await;
    let status = running.node.status();
    assert!(status.term > 0 && status.last_log >= 30 && status.id == 1, "{status:?}");
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_directory_or_port_in_use_is_refused() {
    let plan = one_with_data(Plan::on_sled(1)).await;
    let running = plan.start(1).await;
    let error = refusal(plan.settings(1)).await;
    assert!(matches!(error, StartError::InUse { .. }), "{error}");
    // A node with another directory but the same port can't start either.
    let elsewhere = tempfile::tempdir().unwrap();
    let error =
        refusal(NodeSettings { data: DataPlace::Directory(elsewhere.path().join("data")), ..plan.settings(1) }).await;
    assert!(matches!(error, StartError::Listen { .. }), "{error}");
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unusable_directory_or_invalid_settings_are_refused() {
    let plan = Plan::on_sled(1);
    let file = plan.disks.directory(1);
    std::fs::write(&file, b"a file").unwrap();
    let error = refusal(plan.settings(1)).await;
    assert!(matches!(error, StartError::Io { .. }), "{error}");
    let mut settings = plan.settings(1);
    settings.election_timeout_ms_max = settings.election_timeout_ms_min;
    let error = refusal(settings).await;
    assert!(matches!(error, StartError::Settings(_)), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_record_is_refused_with_its_index() {
    let plan = one_with_data(Plan::in_memory(1)).await;
    assert!(plan.disks.disk(1).damage(7));
    let error = refusal(plan.settings(1)).await;
    assert!(matches!(error, StartError::Damaged { .. }), "{error}");
    let message = error.to_string();
    assert!(message.contains("index 7") && message.contains("checksum"), "{message}");
    assert!(message.contains("Move its data directory away"), "{message}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_snapshot_falls_back_and_two_are_refused() {
    let plan = Plan { snapshot_entries: 20, keep_entries: 0, ..Plan::on_sled(1) };
    let nodes = plan.start_cluster().await;
    leader(&nodes).await;
    put_many(&nodes, "k", 100, b"v").await;
    until("there are two snapshots and the log is purged", || {
        nodes[0].node.status().snapshot >= 80 && nodes[0].node.status().purged >= 60
    })
    .await;
    stop_all(nodes).await;
    let directory = plan.disks.directory(1).join("snapshots");
    let mut names: Vec<_> = std::fs::read_dir(&directory).unwrap().map(|entry| entry.unwrap().path()).collect();
    names.sort();
    assert_eq!(names.len(), 2, "{names:?}");
    let tear = |path: &std::path::Path| {
        let bytes = std::fs::read(path).unwrap();
        std::fs::write(path, &bytes[..bytes.len() / 2]).unwrap();
    };

    tear(&names[1]);
    let running = plan.start(1).await;
    put_everywhere(std::slice::from_ref(&running), "last", "v").await;
    assert!((0..100).all(|n| value(&running, &format!("k{n}")).is_some()));
    running.stop().await;

    for entry in std::fs::read_dir(&directory).unwrap() {
        tear(&entry.unwrap().path());
    }
    let error = refusal(plan.settings(1)).await;
    assert!(matches!(error, StartError::Damaged { .. }), "{error}");
    assert!(error.to_string().contains(".snapshot"), "{error}");
}

/// The member has crashed between the installation of a leader's snapshot and its purge.
#[tokio::test]
async fn a_start_purges_through_a_snapshot_beyond_a_tail_of_a_higher_term() {
    let plan = Plan::in_memory(3);
    let mut disk = open_disk(1, plan.settings(1).data).unwrap();
    disk.log.append([log_id(1, 0), log_id(1, 1), log_id(3, 2)].map(blank), Flushed::noop()).await.unwrap();
    disk.log.save_vote(&Vote::new_committed(4, 2)).await.unwrap();
    let meta = SnapshotMeta { last_log_id: Some(log_id(2, 9)), last_membership: voters_since(log_id(1, 0)) };
    disk.snapshots.write(&meta, &Replica::new().state().1).unwrap();
    disk.log.close().await;

    let running = plan.start(1).await;
    assert_eq!(running.node.parts().disk.log.end(), meta.last_log_id);
    let status = running.node.status();
    assert_eq!((status.purged, status.last_log), (9, 9));
    running.stop().await;
}
