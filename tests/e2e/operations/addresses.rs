//! Moves all members to new addresses with `ringfenced readdress`, as docs/operations.md says.

use std::fs;

use ringfence_cluster::Node;
use ringfence_harness::{TestCluster, binaries, wait::until};
use ringfence_proto::v1::ClusterMembersRequest;

async fn readdress(node: &Node, more: &[&str]) -> (Option<i32>, String) {
    binaries::run_server(&[&["readdress", "--config", node.config().to_str().unwrap()], more].concat()).await
}

/// Moves the directories to a cluster with other ports, and starts that.
async fn moved(old: &TestCluster) -> TestCluster {
    let new = TestCluster::prepare(TestCluster::steady(3).name("moving").setting("snapshot_entries", 100));
    old.kill_all().await.unwrap();
    let others = old.node(2).data().to_str().unwrap();
    for (more, words) in [(&[][..], "no member's data"), (&["--data-dir", others], "node 2")] {
        let (code, said) = readdress(new.node(1), more).await;
        assert!(code == Some(3) && said.contains(words), "{said}");
    }
    for node in new.nodes() {
        fs::rename(old.node(node.id()).data(), node.data()).unwrap();
        let (code, said) = readdress(node, &[]).await;
        assert_eq!(code, Some(0), "{said}");
        node.spawn().unwrap();
    }
    for id in new.ids() {
        let answer =
            until("a quorum", async || new.raw(id).cluster.members(ClusterMembersRequest::default()).await).await;
        let members = answer.get_ref().members.iter().map(|member| (&*member.client_address, &*member.peer_address));
        assert!(members.eq(new.nodes().iter().map(|node| (node.client_address(), node.peer_address()))), "{answer:?}");
    }
    new
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_members_move_and_a_lock_keeps_its_token() {
    let first = TestCluster::of(TestCluster::steady(3).name("moving")).await;
    let session = until("a session", async || first.raw(1).open(3_600_000).await).await;
    let token = until("the lock", async || first.raw(1).try_lock("l", session).await).await.token;
    let (code, said) = readdress(first.node(1), &[]).await;
    assert!(code == Some(3) && said.contains("in use"), "{said}");

    // The first move finds the addresses in the log, and the second in snapshots.
    let second = moved(&first).await;
    for id in second.ids() {
        let mut node = second.raw(id);
        ringfence_harness::wait::within("a snapshot", async {
            while node.status().await.unwrap().snapshot_index == 0 {
                until("a write", async || node.put("k", "v").await).await;
            }
        })
        .await;
    }
    let third = moved(&second).await;
    until("a write", async || third.raw(1).put("k", "moved").await).await;
    for id in third.ids() {
        assert!(until("the lock", async || third.raw(id).owns("l", token).await).await);
    }
}
