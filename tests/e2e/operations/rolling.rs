//! All nodes are restarted, one after another, while clients work: see `scripts/cluster roll`.

use ringfence_cluster::{ClusterError, roll::roll};
use ringfence_harness::{
    TestCluster,
    load::{CLIENTS, Load, TURNS},
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_node_is_restarted_once_and_the_leader_last() {
    let cluster = TestCluster::of(TestCluster::steady(3)).await;
    let load = Load::start(&cluster, CLIENTS).await;
    load.progress(TURNS).await;
    let mut steps = Vec::new();
    roll(&cluster, |step| steps.push((step.node, step.led, step.writes.is_empty()))).await.unwrap();
    load.progress(TURNS).await;
    let mut nodes: Vec<u64> = steps.iter().map(|(node, _, _)| *node).collect();
    nodes.sort_unstable();
    assert_eq!(nodes, [1, 2, 3], "{steps:?}");
    let led: Vec<bool> = steps.iter().map(|(_, led, _)| *led).collect();
    assert_eq!(led, [false, false, true], "{steps:?}");
    assert!(steps.iter().all(|(_, _, idle)| !idle), "somebody wrote all the time: {steps:?}");
    load.check(&cluster).await;
    for node in cluster.nodes() {
        let log = std::fs::read_to_string(node.log()).unwrap();
        assert!(!log.contains("ERROR"), "a clean stop logs no error: {log}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_restarted_while_a_node_is_down() {
    let cluster = TestCluster::start(3).await;
    cluster.node(2).kill().await.unwrap();
    let before = [1, 3].map(|id| cluster.node(id).process());
    let refused = roll(&cluster, |step| panic!("{step:?}")).await;
    assert!(matches!(&refused, Err(ClusterError::NotWhole { why }) if why.contains("node 2")), "{refused:?}");
    assert_eq!([1, 3].map(|id| cluster.node(id).process()), before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rolling_restart_waits_for_a_cluster_that_is_starting() {
    let cluster = TestCluster::start(3).await;
    cluster.kill_all().await.unwrap();
    // The nodes are running, but don't answer yet and have no leader.
    cluster.nodes().iter().for_each(|node| node.spawn().unwrap());
    let mut restarted = 0;
    roll(&cluster, |_| restarted += 1).await.unwrap();
    assert_eq!(restarted, 3);
}
