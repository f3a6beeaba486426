//! `ringfence lock history` explains each loss, also after restarts and without one member.

use std::time::Duration;

use ringfence_harness::{TestCluster, cli::Cli, wait::poll};
use serde_json::{Value, json};

use crate::common::{roles_on, write_file};

fn column(history: &Value, field: &str) -> Value {
    history["holds"].as_array().unwrap().iter().map(|hold| hold[field].clone()).collect()
}

async fn take(cli: &Cli, name: &str, ttl: &str) -> Value {
    cli.object(&["lock", "acquire", name, "--detach", "--ttl", ttl]).await
}

#[tokio::test]
async fn losses_and_an_outage_survive_snapshots_restarts_and_a_missing_member() {
    let cluster = TestCluster::of(TestCluster::steady(3).setting("snapshot_entries", 100)).await;
    let alice = roles_on(&cluster, &[("bob", &["--lock", "jobs/*"])]).await;
    let home = tempfile::tempdir().unwrap();
    let bob = Cli::of(&cluster).at_home(home.path());
    assert_eq!(bob.fails(1, &["lock", "history"]).await["error"], "FORBIDDEN");
    bob.text(&["login", "bob", "--password-file", &write_file(home.path(), "password", "secret")]).await;

    bob.text(&["lock", "run", "jobs/a", "--", "true"]).await;
    take(&bob, "jobs/a", "3s").await;
    let token = take(&bob, "jobs/a", "1h").await["token"].to_string();
    alice.text(&["lock", "release", "jobs/a", "--token", &token, "--force", "--reason", "stuck\n\u{1b}[2J"]).await;
    alice.text(&["session", "close", take(&bob, "jobs/a", "1h").await["session"].as_str().unwrap()]).await;
    take(&bob, "jobs/a", "1h").await;
    let token = take(&alice, "hidden", "1h").await["token"].to_string();
    alice.text(&["lock", "release", "hidden", "--token", &token, "--force"]).await;
    let before = bob.object(&["lock", "history", "jobs/a"]).await;
    assert_eq!(column(&before, "lost"), json!([false, true, true, true, false]));
    let log = cluster.until_logged(1, "alice closed its session").await;
    assert!(!log.contains('\u{1b}'), "{log}");

    // With snapshots after the losses, no restart can find them in the log.
    cluster.settle().await;
    let applied = cluster.raw(1).status().await.unwrap().applied_index;
    let token = cluster.client().await.access().login("alice", "secret", Duration::ZERO).await.unwrap();
    let writer = cluster.client_builder().credentials(ringfence_client::Credentials::token(token)).build().unwrap();
    for id in cluster.ids() {
        while cluster.raw(id).status().await.unwrap().snapshot_index < applied {
            writer.kv().put("k", "v").await.unwrap();
        }
        let file = cluster.node(id).data().join(".lock-history");
        let read = async || String::from_utf8_lossy(&std::fs::read(&file).unwrap_or_default()).into_owned();
        poll("the last loss in the file", read, |text| text.contains("hidden")).await;
    }
    let stopped_wall_ms = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as u64;
    cluster.kill(cluster.ids()).await;
    // A shorter interruption isn't an outage.
    tokio::time::sleep(Duration::from_secs(3)).await;
    std::fs::write(cluster.node(1).data().join(".lock-history"), "nonsense").unwrap();
    cluster.spawn([1, 2]);
    let is_whole = |history: &Value| {
        let outage = history["outages"].as_array().and_then(|all| all.last()?["to_wall_ms"].as_u64());
        outage > Some(stopped_wall_ms) && history["silent_members"] == json!([3])
    };
    for id in [1, 2] {
        cluster.until_status(id, "its start", |status| status.caught_up()).await;
    }
    let after = poll("the outage", async || bob.object(&["lock", "history"]).await, is_whole).await;
    assert_eq!(column(&after, "ended"), json!(["expired", "forced", "closed"]));
    assert_eq!(column(&after, "by"), json!([null, "alice", "alice"]));
    assert_eq!(bob.fails(1, &["lock", "history", "hidden"]).await["error"], "FORBIDDEN");
    let text =
        poll("node 2's record", async || alice.text(&["lock", "history"]).await, |it| !it.contains("Node 2")).await;
    for words in
        ["no renewal arrived for 3 s", r#"alice released it ("stuck\n\u{1b}[2J")"#, "as bob", "hidden", "outage"]
    {
        assert!(text.contains(words), "{words}: {text}");
    }
}
