//! Injects faults while clients keep taking one lock and writing a register with the lock's fencing
//! token, and a watch follows the writes. Afterwards each test checks that:
//!
//! - no acknowledged write is lost, and all members have the same state;
//! - no two owners overlapped, tokens only grew, and the register never returned to an older value;
//! - the watch saw every event once and in order.

use ringfence_cluster::Cluster;
use ringfence_harness::{
    TestCluster,
    load::{CLIENTS, Load, TURNS},
    raw::describe,
    wait::{poll, until},
};

async fn working() -> (TestCluster, Load) {
    let cluster = TestCluster::start(3).await;
    let load = Load::start(&cluster, CLIENTS).await;
    load.progress(TURNS).await;
    (cluster, load)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_leader_is_killed() {
    let (cluster, load) = working().await;
    for _ in 0..2 {
        let leader = cluster.leader().await;
        cluster.node(leader).kill().await.unwrap();
        load.progress(TURNS).await;
        cluster.revive(leader).await;
        load.progress(TURNS).await;
    }
    load.check(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_is_killed() {
    let (cluster, load) = working().await;
    let follower = cluster.follower().await;
    cluster.node(follower).kill().await.unwrap();
    load.progress(TURNS).await;
    cluster.revive(follower).await;
    load.progress(TURNS).await;
    load.check(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_three_are_killed_at_once() {
    let (cluster, load) = working().await;
    for _ in 0..2 {
        cluster.kill_all().await.unwrap();
        Cluster::start(&cluster).await.unwrap();
        load.progress(TURNS).await;
    }
    load.check(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_leader_is_paused_for_longer_than_a_session_lives() {
    let (cluster, load) = working().await;
    let paused = cluster.leader().await;
    cluster.node(paused).pause().await.unwrap();
    let other = cluster.ids().into_iter().find(|id| *id != paused).unwrap();
    let mut other = cluster.raw(other);
    // Use an unrenewed session as a timer. Once it has expired, the pause has lasted longer than
    // the session's TTL.
    let observer = until("a session to be opened without the old leader", async || other.open(3000).await).await;
    let code = async || other.session.describe(describe(observer)).await.err().map(|status| status.code());
    poll("the session to expire", code, |code| *code == Some(tonic::Code::NotFound)).await;
    load.progress(TURNS).await;
    cluster.node(paused).resume().await.unwrap();
    cluster.wait_node(paused).await.unwrap();
    load.progress(TURNS).await;
    load.check(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_is_restarted_in_turn() {
    let (cluster, load) = working().await;
    for id in cluster.ids() {
        cluster.restart(id).await.unwrap();
        load.progress(TURNS).await;
    }
    load.check(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_comes_back_after_its_log_was_purged() {
    let builder = Cluster::builder().nodes(3).setting("snapshot_entries", 100).setting("keep_entries", 20);
    let cluster = TestCluster::of(builder).await;
    let load = Load::start(&cluster, CLIENTS).await;
    load.progress(TURNS).await;
    let late = cluster.follower().await;
    cluster.node(late).kill().await.unwrap();
    let leader = cluster.leader().await;
    // The stopped node can't report its last log index, but the leader's last index is an upper
    // bound for it.
    let has = cluster.raw(leader).status().await.unwrap().last_log_index;
    for id in cluster.others(late) {
        cluster.until_status(id, &format!("a purge beyond entry {has}"), |status| status.purged_index > has).await;
    }
    load.progress(TURNS).await;
    cluster.revive(late).await;
    cluster.until_status(late, &format!("an entry after {has}"), |status| status.applied_index > has).await;
    // The node counts toward the quorum again: with another node down, writes succeed only with
    // this node's help.
    let other = cluster.ids().into_iter().find(|id| ![late, leader].contains(id)).unwrap();
    cluster.node(other).kill().await.unwrap();
    load.progress(TURNS).await;
    cluster.revive(other).await;
    load.progress(TURNS).await;
    load.check(&cluster).await;
}
