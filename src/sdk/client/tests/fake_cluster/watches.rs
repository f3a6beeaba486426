//! A watcher delivers every event once and in order, even if streams break or members die.

use bytes::Bytes;
use ringfence_client::{Error, WatchItem, WatchOptions, Watcher};
use ringfence_client_fake::{FakeCluster, Fault, connected, faults};
use tonic::Status;

use crate::patience::within;

fn put(fake: &FakeCluster, key: &str) -> u64 {
    fake.put(&Bytes::copy_from_slice(key.as_bytes()), &Bytes::new(), None)
}

/// Reads events up to this revision.
async fn revisions(watcher: &mut Watcher, last: u64) -> Vec<u64> {
    let mut seen = Vec::new();
    within(async {
        while seen.last() != Some(&last) {
            match watcher.next().await.unwrap().unwrap() {
                WatchItem::Events(events) => seen.extend(events.iter().map(|event| event.kv.mod_revision)),
                item => panic!("{item:?}"),
            }
        }
    })
    .await;
    seen
}

#[tokio::test]
async fn events_arrive_once_although_streams_break() {
    let (fake, nodes, client) = connected().await;
    let mut watcher = client.watch(WatchOptions::prefix("a/")).await.unwrap();
    assert_eq!(watcher.next_revision(), 1);
    for round in 0..20 {
        faults(&nodes, "watch", [Fault::Refuse(Status::unavailable("broken"))]);
        for key in 0..5 {
            put(&fake, &format!("a/{key}"));
            put(&fake, "elsewhere");
        }
        let last = fake.revision() - 1;
        let first = round * 10 + 1;
        let seen = revisions(&mut watcher, last).await;
        assert_eq!(seen, (0..5).map(|n| first + 2 * n).collect::<Vec<_>>());
        assert_eq!(watcher.next_revision(), last + 1);
    }
}

#[tokio::test]
async fn events_arrive_once_although_members_die() {
    let (fake, mut nodes, client) = connected().await;
    let mut watcher = client.watch(WatchOptions::prefix("a/")).await.unwrap();
    let mut seen = Vec::new();
    for round in 0..6 {
        let victim = round % 3;
        put(&fake, "a/1");
        nodes[victim].kill();
        let last = put(&fake, "a/2");
        seen.extend(revisions(&mut watcher, last).await);
        nodes[victim].restart();
    }
    assert_eq!(seen, (1..=12).collect::<Vec<_>>());
}

#[tokio::test]
async fn progress_advances_the_resume_revision() {
    let (fake, nodes, client) = connected().await;
    let options = WatchOptions::prefix("a/").progress(std::time::Duration::from_millis(100));
    let mut watcher = client.watch(options).await.unwrap();
    put(&fake, "elsewhere");
    put(&fake, "elsewhere");
    within(async {
        while watcher.next_revision() < 3 {
            let item = watcher.next().await.unwrap().unwrap();
            assert!(matches!(item, WatchItem::Progress(_)));
        }
    })
    .await;
    // The watch resumes although the history before its position is compacted and its stream
    // breaks.
    fake.compact(2);
    faults(&nodes, "watch", [Fault::Refuse(Status::unavailable("broken"))]);
    let last = put(&fake, "a/1");
    loop {
        match watcher.next().await.unwrap().unwrap() {
            WatchItem::Progress(_) => {}
            WatchItem::Events(events) => {
                assert_eq!(events[0].kv.mod_revision, last);
                break;
            }
            item => panic!("{item:?}"),
        }
    }
}

#[tokio::test]
async fn a_compacted_start_revision_is_a_typed_error() {
    let (fake, _nodes, client) = connected().await;
    for _ in 0..5 {
        put(&fake, "a");
    }
    fake.compact(3);
    let mut watcher = client.watch(WatchOptions::key("a").from_revision(2)).await.unwrap();
    let error = watcher.next().await.unwrap().unwrap_err();
    assert_eq!(error, Error::Compacted { compacted: 3 });
    assert!(watcher.next().await.is_none());
    let mut watcher = client.watch(WatchOptions::key("a").from_revision(4)).await.unwrap();
    assert_eq!(revisions(&mut watcher, 5).await, [4, 5]);
}

#[tokio::test]
async fn a_snapshot_that_breaks_starts_over_and_is_followed_from_its_revision() {
    let (fake, nodes, client) = connected().await;
    for key in 0..5 {
        put(&fake, &format!("a/{key}"));
    }
    let mut watcher = client.watch(WatchOptions::prefix("a/").snapshot()).await.unwrap();
    faults(&nodes, "watch", [Fault::Refuse(Status::unavailable("broken"))]);
    let mut keys = Vec::new();
    loop {
        match watcher.next().await.unwrap().unwrap() {
            WatchItem::Snapshot { first, complete, revision, kvs } => {
                if first {
                    keys.clear();
                }
                keys.extend(kvs.into_iter().map(|kv| kv.key));
                if complete {
                    assert_eq!(revision, 5);
                    break;
                }
                assert_eq!(watcher.next_revision(), 0);
            }
            item => panic!("{item:?}"),
        }
    }
    assert_eq!(keys, ["a/0", "a/1", "a/2", "a/3", "a/4"]);
    let last = put(&fake, "a/9");
    assert_eq!(revisions(&mut watcher, last).await, [6]);
}

#[tokio::test]
async fn a_closed_watcher_gives_nothing_more() {
    let (fake, _nodes, client) = connected().await;
    let mut watcher = client.watch(WatchOptions::prefix("")).await.unwrap();
    put(&fake, "a");
    watcher.close();
    assert!(watcher.next().await.is_none());
}
