//! The members' addresses: their form, and a move with `ringfenced readdress`.

use std::fs;

use ringfence_cluster::{
    Node,
    certs::{Authority, Use, Validity},
};
use ringfence_harness::{TestCluster, binaries, http::exchange, wait::until};
use ringfence_proto::v1::{ClusterAddLearnerRequest, ClusterMembersRequest};

use crate::common::{add_learner_request, path};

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

#[tokio::test]
async fn names_may_end_with_a_dot() {
    let cluster = TestCluster::of(TestCluster::steady(1).setting("http_names", "ops.example.test.")).await;
    let node = cluster.node(1);
    let authority = Authority::open(cluster.directory()).unwrap();
    let signed = authority.sign("named", &["one.example.test"], Use::Node, Validity::Days(1)).unwrap();
    let ca = cluster.directory().join("ca.pem");
    let mut check = vec!["--check-config", "--config", path(node.config())];
    check.extend(["--client-address", "one.example.test.:7601", "--peer-address", "one.example.test.:7611"]);
    check.extend(["--members", "1=one.example.test.:7601/one.example.test.:7611"]);
    check.extend([
        "--peer-tls-cert",
        path(&signed.cert),
        "--peer-tls-key",
        path(&signed.key),
        "--peer-tls-ca",
        path(&ca),
    ]);
    let (code, said) = binaries::run_server(&check).await;
    assert_eq!(code, Some(0), "{said}");

    for (host, code) in [("ops.example.test", 200), ("ops.example.test.", 200), ("example.test.", 421)] {
        let browser = format!("GET / HTTP/1.1\r\nhost: {host}\r\naccept-language: en\r\nconnection: close\r\n\r\n");
        assert_eq!(exchange(node.client_address(), browser.as_bytes()).await.unwrap().code, code, "{host}");
    }

    // The member's own addresses are taken, so the request gets past their form and no further.
    let client = node.client_address().replace("127.0.0.1", "localhost.");
    let peer = node.peer_address().replace("127.0.0.1", "localhost.");
    let request =
        ClusterAddLearnerRequest { client_address: client, peer_address: peer, ..add_learner_request(&cluster, 1) };
    let refusal =
        cluster.raw(1).cluster.add_learner(ClusterAddLearnerRequest { node_id: 2, ..request }).await.unwrap_err();
    assert!(refusal.message().contains("is the client address of node 1"), "{refusal:?}");
}
