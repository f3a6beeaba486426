//! Operators see which version and commit each member runs, and which members are too old.

use futures::{StreamExt as _, stream};
use ringfence_cluster::Cluster;
use ringfence_harness::{
    TestCluster, binaries, http,
    wait::{PATIENCE, poll, within},
};
use ringfence_link::{Frames, Kind, Port};
use ringfence_proto::{
    peer::{AppendRequest, LinkAsk, LinkReply, Sender, link_ask::Ask, link_reply::Reply},
    storage::Vote,
};
use ringfence_server::config::Settings;

#[tokio::test]
async fn status_and_metrics_name_the_build_of_the_program() {
    let printed = tokio::process::Command::new(binaries::server()).arg("--version").output().await.unwrap().stdout;
    let printed = String::from_utf8(printed).unwrap();
    let mut words = printed.split_whitespace().skip(1).map(|word| word.trim_matches(['(', ')']));
    let (version, commit) = (words.next().unwrap(), words.next());
    assert_eq!(version, env!("CARGO_PKG_VERSION"));

    let cluster = TestCluster::of(Cluster::builder().nodes(1).http()).await;
    let status = cluster.client().await.cluster().status(false).await.unwrap();
    assert_eq!((status.members[0].version.as_str(), status.members[0].commit.as_deref()), (version, commit));
    let figures = http::ask(cluster.node(1).http_address().unwrap(), "GET", "/metrics").await.unwrap().body;
    let series = format!("ringfence_build_info{{version={version:?},commit={:?}}} 1", commit.unwrap_or_default());
    assert!(figures.contains(&series), "{figures}");
}

#[tokio::test]
async fn a_member_follows_no_leader_before_0_8_and_says_so() {
    let cluster = TestCluster::of(Cluster::builder().name("rolled").nodes(3).http()).await;
    cluster.kill([2, 3]).await;
    let node = cluster.node(1);
    let heartbeat = |node, disk, has_checked_call| AppendRequest {
        sender: Some(Sender { cluster: Settings::cluster_id_of("rolled"), node, to: 1, disk, ..Sender::default() }),
        vote: Some(Vote { term: 1000, node, committed: true }),
        has_checked_call,
        ..AppendRequest::default()
    };
    // Member 2 is below feature level 5, and member 3 is of version 0.7.
    for (id, old) in [(2, heartbeat(2, 0, true)), (3, heartbeat(3, 7, false))] {
        let words = format!("member {id} runs a version before 0.8");
        let readiness = async || {
            let reply = append(node.peer_address(), old.clone()).await;
            assert!(matches!(&reply, Reply::End(refusal) if refusal.message.contains(&words)), "{reply:?}");
            http::ask(node.http_address().unwrap(), "GET", "/readyz").await.unwrap()
        };
        poll(&words, readiness, |answer| answer.code == 503 && answer.body.contains(&words)).await;
    }
    let reply = append(node.peer_address(), heartbeat(3, 7, true)).await;
    assert!(matches!(reply, Reply::Append(_)), "{reply:?}");
}

async fn append(address: impl ToString, request: AppendRequest) -> Reply {
    let address = address.to_string();
    let port = Port { address, tls: None, connect_timeout: PATIENCE, answer_timeout: PATIENCE, silence_max: None };
    let wire = ringfence_link::dial(&port, Kind::Asks).await.unwrap();
    let asks = stream::iter([LinkAsk { call: 1, ask: Some(Ask::Append(request)) }]).chain(stream::pending());
    let mut replies = ringfence_link::carry(wire, Frames::<_, LinkReply>::new(usize::MAX), asks);
    within("the reply", replies.next()).await.unwrap().unwrap().reply.unwrap()
}
