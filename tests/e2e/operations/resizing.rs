//! A cluster grows, shrinks and has members replaced while clients work. No acknowledged write is
//! lost, and every membership change that is reported as done was really made.

use std::time::Duration;

use ringfence_cluster::Cluster;
use ringfence_harness::{
    TestCluster,
    cli::Cli,
    load::{CLIENTS, Load, TURNS},
    raw::refusal,
    refused::{invalid, refused},
    wait::{poll, until},
};
use ringfence_proto::v1::*;
use serde_json::Value;
use tonic::Code;

use crate::common::add_learner_request;

/// Returns each member's id, and whether it is a voter.
fn voters(response: &ClusterMembersResponse) -> Vec<(u64, bool)> {
    response.members.iter().map(|member| (member.node_id, member.voter)).collect()
}

/// Waits until the node `id` has applied everything that the node `with` has committed so far.
async fn caught_up(cluster: &TestCluster, id: u64, with: u64) {
    let goal = cluster.raw(with).status().await.unwrap().committed_index;
    cluster.until_status(id, &format!("entry {goal} to be applied"), |status| status.applied_index >= goal).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fourth_joins_and_two_of_the_founders_leave() {
    let mut cluster = TestCluster::of(TestCluster::steady(3)).await;
    let load = Load::start(&cluster, CLIENTS).await;
    load.progress(TURNS).await;

    let new = cluster.make_joining().unwrap();
    cluster.node(new).spawn().unwrap();
    // Send the request to a follower, which must forward it.
    let follower = cluster.follower().await;
    let mut asked = cluster.raw(follower);
    let added = asked.cluster.add_learner(add_learner_request(&cluster, new)).await.unwrap().into_inner();
    assert_eq!(voters(&added), [(1, true), (2, true), (3, true), (new, false)]);
    caught_up(&cluster, new, follower).await;
    until("the new one to be promoted", async || {
        let promoted = asked.cluster.promote(ClusterPromoteRequest { node_id: new, force: false }).await?;
        assert_eq!(voters(promoted.get_ref()), [(1, true), (2, true), (3, true), (new, true)]);
        Ok::<_, tonic::Status>(())
    })
    .await;
    load.progress(TURNS).await;

    // With four voters the quorum is three, so with one founder down, writes need the new member's
    // vote.
    let dead = [1, 2, 3].into_iter().find(|id| *id != follower).unwrap();
    cluster.node(dead).kill().await.unwrap();
    load.progress(TURNS).await;
    until("the dead one to be removed", async || {
        asked.cluster.remove(ClusterRemoveRequest { node_id: dead, force: false }).await.map(drop).or_else(gone)
    })
    .await;
    cluster.retire(dead).await.unwrap();
    load.progress(TURNS).await;

    // Remove the leader itself. The other two members continue, although the removed leader's
    // process is still running.
    let leader = cluster.leader().await;
    let mut old = cluster.raw(leader);
    old.cluster.remove(ClusterRemoveRequest { node_id: leader, force: false }).await.unwrap();
    load.progress(TURNS).await;
    let ids = cluster.others(leader);
    let next = cluster.until_status(ids[0], "another leader", |status| ids.contains(&status.leader)).await.leader;
    cluster.until_status(leader, "the old leader to step down", |status| status.leader != leader).await;
    let members = cluster.raw(next).cluster.members(ClusterMembersRequest::default()).await.unwrap().into_inner();
    assert_eq!(voters(&members), [(ids[0], true), (ids[1], true)]);
    cluster.node(leader).stop().await.unwrap();
    assert_eq!(cluster.node(leader).exit_code(), Some(0), "{}", cluster.node(leader).log_tail(20));
    cluster.retire(leader).await.unwrap();
    load.progress(TURNS).await;
    load.check(&cluster).await;
}

/// Treats `MEMBER_UNKNOWN` as success, since the answer to an earlier try may have been lost.
fn gone(status: tonic::Status) -> Result<(), tonic::Status> {
    let unknown = refusal(Err::<(), _>(status.clone())) == (Code::NotFound, "MEMBER_UNKNOWN".to_owned());
    if unknown { Ok(()) } else { Err(status) }
}

/// Follows the steps in docs/operations.md, at a time when the log entries that the new member
/// would need have already been purged.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_whose_disk_is_lost_is_replaced() {
    let builder = Cluster::builder().nodes(3).setting("snapshot_entries", 100).setting("keep_entries", 20);
    let mut cluster = TestCluster::of(builder).await;
    let load = Load::start(&cluster, CLIENTS).await;
    let cli = Cli::of(&cluster);
    cluster.until_status(1, "the beginning of the log to be gone", |status| status.purged_index > 0).await;
    let lost = cluster.follower().await;
    cluster.node(lost).kill().await.unwrap();
    load.progress(TURNS).await;

    cli.text(&["cluster", "remove", &lost.to_string()]).await;
    cluster.retire(lost).await.unwrap();
    let new = join(&mut cluster, &cli).await;
    assert_eq!(new, 4, "a number is never used twice");
    let is_well = |one: &Value| one["reachable"] == true && one["voter"] == true;
    let are_well = |members: &[Value]| members.len() == 3 && members.iter().all(is_well);
    cli.until_prints(&["cluster", "status"], |status| are_well(status["members"].as_array().unwrap())).await;
    load.progress(TURNS).await;

    // The new member restarts from its own disk as a voter, and the next writes need its vote for a
    // quorum.
    cluster.node(new).kill().await.unwrap();
    cluster.revive(new).await;
    let founder = cluster.ids()[0];
    cluster.node(founder).kill().await.unwrap();
    load.progress(TURNS).await;
    cluster.revive(founder).await;
    load.check(&cluster).await;
}

/// Adds a new node as a voter, following docs/operations.md. Returns its id.
async fn join(cluster: &mut TestCluster, cli: &Cli) -> u64 {
    let id = learn(cluster, cli).await;
    cli.until_succeeds(&["cluster", "promote", &id.to_string()]).await;
    id
}

/// Adds a new node as a learner and waits until it has caught up. Returns its id.
async fn learn(cluster: &mut TestCluster, cli: &Cli) -> u64 {
    let with = cluster.leader().await;
    let id = cluster.make_joining().unwrap();
    cluster.node(id).spawn().unwrap();
    cli.add_learner(cluster.node(id)).await;
    caught_up(cluster, id, with).await;
    id
}

/// Transfers leadership to a voter. Retries, since another voter may win on a busy machine.
async fn lead(cluster: &TestCluster, cli: &Cli, id: u64) {
    cli.until_succeeds(&["cluster", "transfer-leader", &id.to_string()]).await;
    poll("the others to follow it", async || cluster.leader().await, |leader| *leader == id).await;
}

/// Removes a voter from the cluster, and then stops its process.
async fn leave(cluster: &mut TestCluster, cli: &Cli, id: u64) {
    let left = cli.objects(&["cluster", "remove", &id.to_string()]).await;
    assert!(left.iter().all(|member| member["id"] != id), "{left:?}");
    cluster.node(id).stop().await.unwrap();
    assert_eq!(cluster.node(id).exit_code(), Some(0), "{}", cluster.node(id).log_tail(20));
    cluster.retire(id).await.unwrap();
}

/// Returns the ids of all nodes except `these`.
fn others(cluster: &TestCluster, these: &[u64]) -> Vec<u64> {
    cluster.ids().into_iter().filter(|id| !these.contains(id)).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_outgrows_its_first_member_only_once_that_can_found_no_second_one() {
    let mut cluster = TestCluster::of(TestCluster::steady(1)).await;
    let cli = Cli::of(&cluster);
    let learner = learn(&mut cluster, &cli).await;
    let promote = ["cluster", "promote", &learner.to_string()];
    let has_caught_up = |refusal: &Value| refusal["error"] != "LEARNER_LAGS";
    let refusal = poll("the learner to catch up", async || cli.fails(1, &promote).await, has_caught_up).await;
    assert_eq!(refusal["error"], "UNSAFE_FOUNDING");
    assert!(["node 1 ", "join = true"].iter().all(|words| refusal.to_string().contains(words)), "{refusal}");
    cluster.restart_with_join(1).await;
    cli.until_succeeds(&promote).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_grows_to_five_and_shrinks_while_a_lock_is_held() {
    let mut cluster = TestCluster::of(TestCluster::steady(1)).await;
    cluster.restart_with_join(1).await;
    let cli = Cli::of(&cluster);
    let load = Load::start(&cluster, CLIENTS).await;
    let client = cluster.client().await;
    let held = client.lock("held").ttl(Duration::from_secs(5)).acquire().await.unwrap();

    for members in [2, 3, 4, 5] {
        join(&mut cluster, &cli).await;
        assert_eq!(cluster.ids().len(), members);
        load.progress(TURNS).await;
    }
    let dead = 2;
    cluster.node(dead).kill().await.unwrap();
    load.progress(TURNS).await;
    cli.text(&["cluster", "remove", &dead.to_string()]).await;
    cluster.retire(dead).await.unwrap();
    join(&mut cluster, &cli).await;
    load.progress(TURNS).await;

    // The learner catches up and then dies.
    let learner = learn(&mut cluster, &cli).await;
    cluster.node(learner).kill().await.unwrap();
    let promote = ["cluster", "promote", &learner.to_string()];
    assert_eq!(cli.fails(1, &promote).await["error"], "LEARNER_LAGS");
    cli.text(&[&promote[..], &["--force"]].concat()).await;
    load.progress(TURNS).await;
    cli.text(&["cluster", "remove", &learner.to_string()]).await;
    cluster.retire(learner).await.unwrap();

    // Keep member 1, since the clients know no other address. Make each of the other members the
    // leader, and then remove it.
    for _ in 0..2 {
        let leader = others(&cluster, &[1])[0];
        lead(&cluster, &cli, leader).await;
        load.progress(TURNS).await;
        leave(&mut cluster, &cli, leader).await;
        load.progress(TURNS).await;
    }
    lead(&cluster, &cli, 1).await;
    needs_all_that_is_left(&mut cluster, &cli, &load).await;

    let kept = client.locks().validate("held", held.token()).await.unwrap();
    assert!(held.is_valid() && kept.owner, "{kept:?}");
    held.release().await.unwrap();
    load.check(&cluster).await;
}

/// Tests removing one of three members while another is paused.
async fn needs_all_that_is_left(cluster: &mut TestCluster, cli: &Cli, load: &Load) {
    let [hangs, leaves] = others(cluster, &[1])[..] else { panic!("three are left: {:?}", cluster.ids()) };
    cluster.node(hangs).pause().await.unwrap();
    let remove = ["cluster", "remove", &leaves.to_string()];
    let refused = cli.fails(1, &remove).await;
    assert_eq!(refused["error"], "QUORUM_AT_RISK", "{refused}");
    let reported = refused["message"].as_str().unwrap();
    assert!(reported.contains(&format!("no answer from node {hangs}")), "{reported}");
    assert!(refused["next"].as_str().unwrap().contains("--force"), "{refused}");
    load.progress(TURNS).await;

    // With `--force` the removal starts, and it completes when the paused member resumes.
    let forced = [&remove[..], &["--force"]].concat();
    let (forced, resumed) = tokio::join!(cli.run(&forced), cluster.node(hangs).resume());
    resumed.unwrap();
    assert!(forced.status.success(), "{forced:?}");
    load.progress(TURNS).await;
    cluster.retire(leaves).await.unwrap();
}

#[tokio::test]
async fn changes_that_are_refused() {
    let mut cluster = TestCluster::start(3).await;
    let mut node = cluster.raw(1);
    let promote = |node_id| ClusterPromoteRequest { node_id, force: true };
    let before = node.cluster.members(ClusterMembersRequest::default()).await.unwrap().into_inner();

    refused("promote", node.cluster.promote(promote(99)).await, Code::NotFound, "MEMBER_UNKNOWN");
    let remove = ClusterRemoveRequest { node_id: 99, force: false };
    refused("remove", node.cluster.remove(remove).await, Code::NotFound, "MEMBER_UNKNOWN");
    let elsewhere = ClusterAddLearnerRequest {
        node_id: 2,
        client_address: "127.0.0.1:1".to_owned(),
        peer_address: "127.0.0.1:2".to_owned(),
    };
    let added = node.cluster.add_learner(elsewhere.clone()).await;
    refused("an id that is there", added, Code::AlreadyExists, "MEMBER_EXISTS");
    for address in ["", "nowhere", "host:0", "host:70000", ":7601"] {
        let wrong = ClusterAddLearnerRequest { node_id: 9, peer_address: address.to_owned(), ..elsewhere.clone() };
        invalid(address, node.cluster.add_learner(wrong).await, "INVALID_ADDRESS");
    }
    node.cluster.promote(promote(0)).await.expect_err("0 is no id");
    node.cluster.remove(ClusterRemoveRequest { node_id: u64::MAX, force: false }).await.expect_err("2^64 - 1 is no id");
    let after = node.cluster.members(ClusterMembersRequest::default()).await.unwrap().into_inner();
    assert_eq!(after.members, before.members, "nothing was changed");

    // Promoting a voter again is harmless. A learner that has never answered can't be promoted,
    // since a quorum could then need its vote.
    node.cluster.promote(promote(2)).await.unwrap();
    let new = cluster.make_joining().unwrap();
    node.cluster.add_learner(add_learner_request(&cluster, new)).await.unwrap();
    let unseen = node.cluster.promote(ClusterPromoteRequest { node_id: new, force: false }).await;
    refused("a learner that never answered", unseen, Code::FailedPrecondition, "LEARNER_LAGS");
    let heir = node.cluster.transfer_leader(ClusterTransferLeaderRequest { node_id: new }).await;
    refused("a learner can't lead", heir, Code::FailedPrecondition, "NOT_A_VOTER");
    node.put("k", "v").await.unwrap();
    node.cluster.remove(ClusterRemoveRequest { node_id: new, force: false }).await.unwrap();
    let after = node.cluster.members(ClusterMembersRequest::default()).await.unwrap().into_inner();
    assert_eq!(after.members, before.members, "the learner is out again");
}

#[tokio::test]
async fn the_last_voter_stays() {
    let (_cluster, mut node) = TestCluster::single().await;
    let removed = node.cluster.remove(ClusterRemoveRequest { node_id: 1, force: true }).await;
    refused("the last voter", removed, Code::FailedPrecondition, "LAST_VOTER");
    node.put("k", "v").await.unwrap();
}

#[tokio::test]
async fn a_node_that_waits_to_be_added_founds_no_cluster() {
    let mut cluster = TestCluster::start(1).await;
    let new = cluster.make_joining().unwrap();
    cluster.node(new).spawn().unwrap();
    let mut node = cluster.raw(new);
    let status = until("the node to answer", async || node.status().await).await;
    assert_eq!((status.leader, status.last_log_index), (0, 0), "{status:?}");
    let put = refusal(node.put("k", "v").await);
    assert_eq!(put.0, Code::Unavailable, "{put:?}");
    let members = ClusterMembersRequest { consistency: Consistency::Stale.into() };
    assert!(node.cluster.members(members).await.unwrap().into_inner().members.is_empty());
    cluster.node(new).stop().await.unwrap();
    assert_eq!(cluster.node(new).exit_code(), Some(0), "{}", cluster.node(new).log_tail(20));
}

#[tokio::test]
async fn a_node_that_waits_to_be_added_is_promoted_at_once() {
    // The leader waits two election timeouts for the learner, which must sync a snapshot first.
    let mut cluster = TestCluster::of(TestCluster::steady(1)).await;
    cluster.restart_with_join(1).await;
    let new = cluster.make_joining().unwrap();
    cluster.node(new).spawn().unwrap();
    until("the node to answer", async || cluster.raw(new).status().await).await;
    let mut node = cluster.raw(1);
    node.cluster.add_learner(add_learner_request(&cluster, new)).await.unwrap();
    let promoted = node.cluster.promote(ClusterPromoteRequest { node_id: new, force: false }).await.unwrap();
    assert_eq!(voters(promoted.get_ref()), [(1, true), (new, true)]);
}
