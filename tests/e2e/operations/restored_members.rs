//! An operator restores a backup on every member, as etcd's manual teaches, and gets one cluster.

use ringfence_harness::{TestCluster, wait::until};

use super::rescue::voters_are;
use crate::common::{BACKUP, save_as_etcdctl};

const OTHER_BACKUP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../data/released/72fe5b4/cluster.backup");

/// Restores one file on each member, and starts none.
async fn restored(files: [&str; 3]) -> TestCluster {
    let cluster = TestCluster::prepare(TestCluster::steady(3).name("restored"));
    for (id, file) in (1..).zip(files) {
        cluster.restore(id, file).await;
    }
    cluster
}

async fn assert_one_cluster(cluster: &TestCluster) {
    let mut owners = 0;
    for id in cluster.ids() {
        let session = until("a session", async || cluster.raw(id).open(600_000).await).await;
        owners += u32::from(cluster.raw(id).try_lock("only one", session).await.is_ok());
    }
    assert_eq!(owners, 1);
    for id in cluster.ids() {
        voters_are(cluster, id, &[1, 2, 3]).await;
        assert_eq!(cluster.raw(id).get("config/colour").await.unwrap().as_deref(), Some("green"));
    }
}

/// Waits until a member refuses to serve for this reason, and returns its whole message.
async fn refuses(cluster: &TestCluster, id: u64, reason: &str) -> String {
    let said = cluster.until_waits_for(id, reason).await;
    assert!(cluster.raw(id).put("k", "refused").await.is_err());
    said
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_that_start_together_or_in_turn_form_one_cluster() {
    let place = tempfile::tempdir().unwrap();
    let snapshot = place.path().join("snapshot");
    let source = TestCluster::start(1).await;
    source.raw(1).put("config/colour", "green").await.unwrap();
    save_as_etcdctl(&source, &snapshot).await;
    let together = restored([snapshot.to_str().unwrap(); 3]).await;
    together.spawn(together.ids());
    assert_one_cluster(&together).await;
    drop((source, together));

    // Member 1 was restored before the founder, and member 3 after it, at a higher revision.
    let in_turn = restored([BACKUP; 3]).await;
    in_turn.spawn([2]);
    let said = refuses(&in_turn, 2, "waits for a majority").await;
    assert!(said.contains("members 1, 3"), "{said}");
    in_turn.spawn([3]);
    until("a write", async || in_turn.raw(2).put("k", "without member 1").await).await;
    in_turn.spawn([1]);
    for id in [3, 1] {
        let found = until("the member to join", async || in_turn.raw(id).get("k").await).await;
        assert_eq!(found.as_deref(), Some("without member 1"));
    }
    assert_one_cluster(&in_turn).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_with_a_different_backup_refuses_and_counts_for_no_majority() {
    let cluster = restored([BACKUP, BACKUP, OTHER_BACKUP]).await;
    cluster.spawn([2, 3]);
    let said = refuses(&cluster, 3, "different backup").await;
    assert!(said.contains(BACKUP) && said.contains(OTHER_BACKUP), "{said}");
    refuses(&cluster, 2, "waits for a majority").await;
    cluster.spawn([1]);
    until("a write", async || cluster.raw(2).put("k", "first").await).await;
    refuses(&cluster, 3, "different backup").await;

    cluster.node(3).kill().await.unwrap();
    std::fs::remove_dir_all(cluster.node(3).data()).unwrap();
    cluster.node(3).spawn().unwrap();
    assert_one_cluster(&cluster).await;
    assert_eq!(cluster.raw(3).get("k").await.unwrap().as_deref(), Some("first"));
}
