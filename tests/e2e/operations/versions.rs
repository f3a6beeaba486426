//! Operators see which version and commit each member runs.

use ringfence_cluster::Cluster;
use ringfence_harness::{TestCluster, binaries, http};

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
