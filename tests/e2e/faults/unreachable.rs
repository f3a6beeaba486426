//! Members that are unreachable or have the wrong identity. The operator learns the cause, and the
//! cluster doesn't start a membership or leadership change that would fail.

use std::path::Path;

use ringfence_cluster::{
    Cluster,
    certs::{Authority, LOCAL_NAMES, Validity},
    settings::NodeSettings,
};
use ringfence_harness::{TestCluster, cli::Cli, raw::refusal, wait::until};
use serde_json::Value;

use crate::common::add_learner_request;

/// Starts a node with a separate data directory, after `change` has edited its settings.
fn spawn(cluster: &TestCluster, id: u64, disk: &str, change: impl FnOnce(&mut NodeSettings)) {
    let node = cluster.node(id);
    let mut settings = node.settings().clone();
    settings.data_dir = cluster.directory().join(disk);
    change(&mut settings);
    settings.save(node.config()).unwrap();
    node.spawn().unwrap();
}

async fn member_is(cli: &Cli, id: u64, holds: impl Fn(&Value) -> bool) {
    let is_it = |member: &Value| member["id"] == id && holds(member);
    cli.until_prints(&["cluster", "status"], |status| status["members"].as_array().unwrap().iter().any(is_it)).await;
}

/// Waits until `cluster status` reports that member `id` is unreachable, with `words` in the
/// reason.
async fn reported(cli: &Cli, id: u64, words: &str) {
    member_is(cli, id, |member| member["error"].as_str().is_some_and(|error| error.contains(words))).await;
}

fn secure(settings: &mut NodeSettings, certs: &Path) {
    let authority = Authority::open(certs).unwrap();
    authority.sign_all(9, &LOCAL_NAMES, Validity::Days(1)).unwrap();
    authority.configure(settings);
    settings.other.retain(|key, _| key.starts_with("peer_"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_status_says_why_a_member_is_not_reached() {
    let mut cluster = TestCluster::start(1).await;
    let cli = Cli::plain(&cluster.endpoints().join(","));
    let id = cluster.make_joining().unwrap();
    cli.add_learner(cluster.node(id)).await;
    cli.text(&["cluster", "add", "9", "--client", "nowhere.invalid:1", "--peer", "nowhere.invalid:2"]).await;
    reported(&cli, id, &format!("{}: nobody listens there", cluster.node(id).peer_address())).await;
    reported(&cli, 9, "nowhere.invalid:2: the name can't be resolved").await;

    spawn(&cluster, id, "swapped", |settings| {
        std::mem::swap(&mut settings.client_listen, &mut settings.peer_listen);
        std::mem::swap(&mut settings.client_address, &mut settings.peer_address);
    });
    reported(&cli, id, "is it the client port").await;
    cluster.node(id).kill().await.unwrap();
    spawn(&cluster, id, "foreign", |settings| settings.cluster = "another".to_owned());
    reported(&cli, id, "this is a member of cluster").await;
    cluster.node(id).kill().await.unwrap();
    spawn(&cluster, id, "other", |settings| settings.node_id = 7);
    reported(&cli, id, "this is node 7").await;
    cluster.node(id).kill().await.unwrap();
    let certs = cluster.directory().join("own-certs");
    spawn(&cluster, id, "secured", |settings| secure(settings, &certs));
    // Released members and clients search for this whole text.
    reported(&cli, id, "this port takes connections with TLS alone").await;
    cluster.node(id).kill().await.unwrap();

    spawn(&cluster, id, "own", |_| {});
    member_is(&cli, id, |member| member["reachable"] == true).await;
    cluster.node(id).pause().await.unwrap();
    reported(&cli, id, "no answer").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_without_tls_among_members_with_tls_is_reported() {
    let mut cluster = TestCluster::of(Cluster::builder().nodes(1).tls()).await;
    let cli = Cli::of(&cluster);
    let id = cluster.make_joining().unwrap();
    cli.add_learner(cluster.node(id)).await;
    spawn(&cluster, id, "plain", |settings| settings.other.retain(|key, _| !key.starts_with("peer_tls")));
    reported(&cli, id, "does not speak TLS").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_members_address_is_refused_and_the_id_stays_free() {
    let (mut cluster, cli) = Cli::with_cluster(1).await;
    let (client, peer) = (cluster.node(1).client_address().to_owned(), cluster.node(1).peer_address().to_owned());
    let new = cluster.make_joining().unwrap();
    cluster.node(new).spawn().unwrap();
    let own = (cluster.node(new).client_address().to_owned(), cluster.node(new).peer_address().to_owned());
    until("the new one to answer", async || cluster.raw(new).status().await).await;
    let local = |address: &str| address.replace("127.0.0.1", "LOCALHOST");
    // The feature level is raised by now, so the cluster appends no entries by itself.
    let log = cluster.raw(1).status().await.unwrap().last_log_index;
    for (client, peer, why) in [
        (client.clone(), own.1.clone(), "node 1"),
        (own.0.clone(), peer.clone(), "node 1"),
        (peer.clone(), client.clone(), "node 1"),
        (own.0.clone(), local(&peer), "node 1"),
        (own.0.clone(), own.0.clone(), "each has its own"),
        // The new node's client and peer addresses are swapped. No member has these addresses, but
        // the wrong kind of port answers at each.
        (own.1.clone(), own.0.clone(), "client port"),
    ] {
        let arguments = ["cluster", "add", &new.to_string(), "--client", &client, "--peer", &peer];
        let refused = cli.run(&arguments).await;
        let reported = String::from_utf8_lossy(&refused.stderr).into_owned();
        assert!(!refused.status.success() && reported.contains(why), "{client} {peer}: {reported}");
    }
    // The addresses are right, but the node there has another id.
    let stranger = ringfence_proto::v1::ClusterAddLearnerRequest { node_id: 8, ..add_learner_request(&cluster, new) };
    let refused = cluster.raw(1).cluster.add_learner(stranger).await;
    assert!(refused.as_ref().is_err_and(|status| status.message().contains("this is node 2")), "{refused:?}");
    assert_eq!(refusal(refused).1, "INVALID_ADDRESS");
    assert_eq!(cluster.raw(1).status().await.unwrap().last_log_index, log, "nothing came into the log");

    cli.text(&["cluster", "add", &new.to_string(), "--client", &own.0, "--peer", &own.1]).await;
    cluster.until_status(new, "the learner to have the log", |status| status.applied_index > log).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_learner_that_was_added_with_wrong_addresses_is_added_again() {
    let (mut cluster, cli) = Cli::with_cluster(1).await;
    let new = cluster.make_joining().unwrap();
    cluster.node(new).spawn().unwrap();
    let (client, peer) = (cluster.node(new).client_address().to_owned(), cluster.node(new).peer_address().to_owned());
    let id = new.to_string();
    cli.text(&["cluster", "add", &id, "--client", "nowhere.invalid:1", "--peer", "nowhere.invalid:2"]).await;
    let again = cli.run(&["cluster", "add", &id, "--client", &client, "--peer", &peer]).await;
    let reported = String::from_utf8_lossy(&again.stderr).into_owned();
    assert!(!again.status.success() && reported.contains("removed and added again"), "{reported}");
    cli.text(&["cluster", "remove", &id]).await;
    cli.text(&["cluster", "add", &id, "--client", &client, "--peer", &peer]).await;
    cli.promote_unsafely(new).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_is_not_handed_to_a_voter_that_is_down() {
    let cluster = TestCluster::of(TestCluster::steady(3)).await;
    let cli = Cli::of(&cluster);
    let leader = cluster.leader().await;
    let dead = cluster.follower().await;
    cluster.node(dead).kill().await.unwrap();
    let before = cluster.raw(leader).status().await.unwrap();
    let refused = cli.fails(1, &["cluster", "transfer-leader", &dead.to_string()]).await;
    assert_eq!(refused["error"], "MEMBER_UNREACHABLE", "{refused}");
    assert!(refused["message"].as_str().unwrap().contains(&format!("node {dead} can't lead")), "{refused}");
    let after = cluster.raw(leader).status().await.unwrap();
    assert_eq!((after.leader, after.term), (leader, before.term), "it leads on");
    // Without a target, leadership goes to the only voter that can take it.
    let reported = cli.object(&["cluster", "transfer-leader"]).await;
    assert!(reported["leader"] != leader && reported["leader"] != dead, "{reported}");
}
