//! A client notices a cluster that went back or was wiped, and raises no false alarm otherwise.
//! An operator notices a member that went back.

use std::{fs, process::Command, time::Duration};

use futures::future::join_all;
use ringfence_client::{Error, GetOptions, Loss, SessionOptions, WatchItem, WatchOptions, Watcher};
use ringfence_harness::{
    TestCluster,
    cli::Cli,
    wait::{until, within},
};
use ringfence_patterns::View;

/// Saves the only member's volume, as a storage system's snapshot would.
async fn save_volume(cluster: &TestCluster) {
    let node = cluster.node(1);
    node.kill().await.unwrap();
    let copied = Command::new("cp").arg("-a").arg(node.data()).arg(cluster.directory().join("saved")).status();
    assert!(copied.unwrap().success());
    cluster.revive(1).await;
}

async fn roll_back(cluster: &TestCluster) {
    cluster.node(1).kill().await.unwrap();
    fs::remove_dir_all(cluster.node(1).data()).unwrap();
    fs::rename(cluster.directory().join("saved"), cluster.node(1).data()).unwrap();
}

async fn put(cluster: &TestCluster, value: &str, times: usize) {
    let mut node = cluster.raw(1);
    for _ in 0..times {
        until("a write", async || node.put("k", value).await).await;
    }
}

async fn next(watcher: &mut Watcher) -> Result<WatchItem, Error> {
    within("the watch", watcher.next()).await.unwrap()
}

async fn snapshot(watcher: &mut Watcher) -> Vec<String> {
    let item = next(watcher).await.unwrap();
    let WatchItem::Snapshot { first: true, kvs, .. } = item else { panic!("{item:?}") };
    kvs.iter().map(|kv| String::from_utf8_lossy(&kv.value).into_owned()).collect()
}

#[tokio::test]
async fn watches_locks_and_sessions_notice_a_rollback() {
    let cluster = TestCluster::of(TestCluster::steady(1)).await;
    let (client, reader) = (cluster.client().await, cluster.client().await);
    // No regular renewal is due during the test.
    let options = || SessionOptions::new().ttl(Duration::from_secs(3600));
    let early = client.open_session(options()).await.unwrap();
    let kept = client.lock("kept").session(&early).acquire().await.unwrap();
    put(&cluster, "saved", 1).await;
    save_volume(&cluster).await;
    put(&cluster, "lost", 10).await;
    let late = client.open_session(options()).await.unwrap();
    let lost = client.lock("lost").session(&early).acquire().await.unwrap();
    let stored = reader.kv().get("k").await.unwrap().unwrap().mod_revision;
    let mut changes = client.watch(WatchOptions::key("k")).await.unwrap();
    let mut state = client.watch(WatchOptions::key("k").snapshot()).await.unwrap();
    assert_eq!(snapshot(&mut state).await, ["lost"]);
    let mut leaders = cluster.client().await.election("lost").observe();
    assert!(within("a leader", leaders.next()).await.unwrap().unwrap().leader.is_some());

    roll_back(&cluster).await;
    cluster.revive(1).await;
    assert_eq!(snapshot(&mut state).await, ["saved"]);
    assert!(matches!(next(&mut changes).await, Err(Error::Compacted { .. })));
    assert!(within("no leader", leaders.next()).await.unwrap().unwrap().leader.is_none());
    assert_eq!(within("the session's loss", late.lost()).await, Loss::Expired);
    tokio::select! {
        biased;
        loss = kept.lost() => panic!("{loss:?}"),
        loss = within("the lock's loss", lost.lost()) => assert_eq!(loss, Loss::Revoked),
    }
    kept.release().await.unwrap();
    assert_eq!(client.cluster_changes(), 1);
    until("a client without watches to notice", async || {
        let read = reader.kv().get("k").await;
        if reader.cluster_changes() == 1 { Ok(()) } else { Err(read) }
    })
    .await;
    let refused = cluster.client().await.watch(WatchOptions::key("k").after(stored)).await.unwrap_err();
    assert_eq!(refused.kind(), "REVISION_FUTURE");
}

#[tokio::test]
async fn a_watch_notices_a_rollback_after_the_cluster_has_passed_its_position_again() {
    let cluster = TestCluster::of(TestCluster::steady(1)).await;
    save_volume(&cluster).await;
    put(&cluster, "lost", 3).await;
    let mut state = cluster.client().await.watch(WatchOptions::key("k").snapshot()).await.unwrap();
    assert_eq!(snapshot(&mut state).await, ["lost"]);
    roll_back(&cluster).await;
    // Block the client's only thread meanwhile.
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    cluster.node(1).spawn().unwrap();
    std::thread::scope(|scope| scope.spawn(|| runtime().block_on(put(&cluster, "new", 6))).join().unwrap());
    assert_eq!(snapshot(&mut state).await, ["new"]);
}

#[tokio::test]
async fn a_view_follows_a_rollback_and_keeps_its_last_good_value() {
    let cluster = TestCluster::of(TestCluster::steady(1)).await;
    put(&cluster, "1,", 1).await;
    save_volume(&cluster).await;
    put(&cluster, "2", 10).await;
    let client = cluster.client().await;
    let view = View::<u64>::start_keeping_last(&client, "", |kv| serde_json::from_slice(&kv.value));
    view.loaded().await.unwrap();
    roll_back(&cluster).await;
    cluster.revive(1).await;
    until("the saved state", async || view.unreadable().pop().ok_or("not yet")).await;
    assert_eq!(view.get("k").as_deref(), Some(&2));
    for (value, unreadable) in [("3", 0), ("4,", 1)] {
        within("the write", view.wait_for(client.kv().put("k", value).await.unwrap().revision)).await;
        assert_eq!((view.get("k").as_deref(), view.unreadable().len()), (Some(&3), unreadable));
    }
    within("the deletion", view.wait_for(client.kv().delete("k").await.unwrap().revision)).await;
    assert!(view.is_empty());
}

#[tokio::test]
async fn restarts_and_concurrent_calls_are_no_rollback_but_a_wipe_is_noticed() {
    let (cluster, client) = TestCluster::with_client(3).await;
    let mut state = client.watch(WatchOptions::key("k").snapshot()).await.unwrap();
    assert!(snapshot(&mut state).await.is_empty());
    for id in cluster.ids() {
        cluster.node(id).stop().await.unwrap();
        let write = async |_| {
            let revision = until("a write", async || client.kv().put("k", "old").await).await.revision;
            until("a read", async || client.kv().get_with(GetOptions::key("k").stale()).await).await;
            revision
        };
        let last = join_all((0..20).map(write)).await.into_iter().max().unwrap();
        while state.next_revision() <= last {
            assert!(matches!(next(&mut state).await, Ok(WatchItem::Events(_))));
        }
        cluster.revive(id).await;
    }
    assert_eq!(client.cluster_changes(), 0);

    cluster.kill_all().await.unwrap();
    for node in cluster.nodes() {
        fs::remove_dir_all(node.data()).unwrap();
        node.spawn().unwrap();
        until("the empty member", async || cluster.raw(node.id()).status().await).await;
    }
    // A write whose outcome was unknown may have left one more event.
    while !matches!(next(&mut state).await.unwrap(), WatchItem::Snapshot { first: true, .. }) {}
    put(&cluster, "new", 1).await;
    assert!(matches!(next(&mut state).await, Ok(WatchItem::Events(events)) if events[0].kv.value == "new"));
}

#[tokio::test]
async fn a_founder_on_its_disk_from_before_the_cluster_grew_raises_an_alarm_and_is_no_spare_voter() {
    let mut cluster = TestCluster::of(TestCluster::steady(1)).await;
    let cli = Cli::of(&cluster);
    put(&cluster, "saved", 1).await;
    save_volume(&cluster).await;
    for _ in 0..2 {
        let id = cluster.make_joining().unwrap();
        cluster.spawn([id]);
        cli.add_learner(cluster.node(id)).await;
        cli.promote_unsafely(id).await;
    }
    cluster.settle().await;
    let entries = cluster.raw(1).status().await.unwrap().last_log_index;
    cluster.kill([2, 3]).await;
    roll_back(&cluster).await;
    cluster.spawn([1]);
    // With the longer log, the founder's entries contradict those of any later leader.
    put(&cluster, "alone", entries as usize + 20).await;
    cluster.spawn([2, 3]);
    let is_reported = |health: &serde_json::Value| {
        health["voters_spare"] == 0 && health["problems"].to_string().contains("node 1: ALARM differs")
    };
    let cli = Cli::plain(cluster.node(2).client_address());
    until("the alarm", async || {
        let output = cli.run(&["--json", "cluster", "health"]).await;
        serde_json::from_slice(&output.stdout).ok().filter(is_reported).ok_or(output)
    })
    .await;
}

#[tokio::test]
async fn the_alarm_about_removed_members_on_their_old_disks_says_to_stop_them() {
    let cluster = TestCluster::of(TestCluster::steady(3)).await;
    let cli = Cli::plain(cluster.node(1).client_address());
    put(&cluster, "saved", 1).await;
    let saved = |cluster: &TestCluster, id: u64| cluster.directory().join(format!("saved{id}"));
    for id in [2, 3] {
        cluster.kill([id]).await;
        let copied = Command::new("cp").arg("-a").arg(cluster.node(id).data()).arg(saved(&cluster, id)).status();
        assert!(copied.unwrap().success());
        cluster.revive(id).await;
    }
    for id in [2, 3] {
        until("the removal", async || {
            let output = cli.run(&["cluster", "remove", &id.to_string()]).await;
            let status = cli.object(&["cluster", "status"]).await;
            let is_member = status["members"].as_array().unwrap().iter().any(|member| member["id"] == id);
            if is_member { Err(output) } else { Ok(()) }
        })
        .await;
        cluster.kill([id]).await;
    }
    put(&cluster, "after the removals", 1).await;
    let term = cluster.raw(1).status().await.unwrap().term;
    cluster.kill([1]).await;
    for id in [2, 3] {
        fs::remove_dir_all(cluster.node(id).data()).unwrap();
        fs::rename(saved(&cluster, id), cluster.node(id).data()).unwrap();
    }
    cluster.spawn([2, 3]);
    // Member 1 heeds only a leader of a later term, and a restart raises its own.
    while cluster.until_status(2, "a leader", |status| status.leader != 0).await.term <= term + 1 {
        Cli::plain(cluster.node(2).client_address()).run(&["cluster", "transfer-leader"]).await;
    }
    cluster.spawn([1]);
    let alarm = cluster.until_logged(1, "acts as a leader").await;
    let (_, advice) = alarm.split_once("acts as a leader").unwrap();
    let place = |words: &str| advice.find(words).unwrap_or_else(|| panic!("{advice}"));
    assert!(place("stop it and all other removed members") < place("move its data directory"), "{advice}");
}
