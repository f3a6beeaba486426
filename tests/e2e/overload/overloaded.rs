//! In each test, one kind of load is excessive, and all other clients must still make progress.

use futures::future::join_all;
use ringfence_cluster::Cluster;
use ringfence_harness::{
    TestCluster,
    overload::{self, Kind, Size},
    raw::{delete, refusal},
};
use tokio::sync::Mutex;
use tonic::Code;

/// Each test holds this, so that the loads don't starve each other.
static MACHINE: Mutex<()> = Mutex::const_new(());

async fn bear(kind: Kind) {
    let _alone = MACHINE.lock().await;
    let cluster = TestCluster::start(3).await;
    let report = overload::run(&cluster, kind, Size::small(kind)).await.unwrap();
    assert_eq!(report.broken, Vec::<String>::new(), "{report}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_connections() {
    bear(Kind::IdleConnections).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watches_that_nobody_reads() {
    bear(Kind::SilentWatchers).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_without_pause() {
    bear(Kind::Flood).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_of_everything() {
    bear(Kind::RangeLoop).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sessions_that_expire_together() {
    bear(Kind::ExpiryStorm).await;
}

#[tokio::test]
async fn endless_writers_are_refused_at_every_member_while_the_state_is_full() {
    let _alone = MACHINE.lock().await;
    let most = 16 << 20;
    let cluster = TestCluster::of(Cluster::builder().nodes(3).setting("state_bytes_max", i64::from(most))).await;
    // Each writer uses a different member, so two of them write through a follower.
    let write = async |id: u64| {
        let mut node = cluster.raw(id);
        for number in 0.. {
            let written = node.put(&format!("{id}/{number}"), &"v".repeat(100_000)).await;
            if written.is_err() {
                return refusal(written);
            }
        }
        unreachable!("the member refuses no write")
    };
    let refused = join_all(cluster.ids().into_iter().map(write)).await;
    assert_eq!(refused, vec![(Code::ResourceExhausted, "STATE_FULL".to_owned()); 3]);
    let mut node = cluster.raw(cluster.follower().await);
    let status = node.status().await.unwrap();
    let taken = status.state_memory_bytes;
    assert!(taken <= status.state_bytes_max && taken > status.state_bytes_max / 2, "{status:?}");
    assert_eq!(status.state_bytes_max, u64::try_from(most).unwrap());

    let session = node.open(60_000).await.unwrap();
    node.try_lock("lock", session).await.unwrap();
    node.put("1/0", "shorter").await.unwrap();
    node.kv.delete(delete("1/1")).await.unwrap();
    node.put("new", &"v".repeat(100_000)).await.unwrap();
}
