//! `ringfence lock history` explains each loss, also after restarts and without one member.

use std::time::Duration;

use ringfence_harness::{TestCluster, cli::Cli, http, raw, wait::poll};
use ringfence_proto::{
    GAVE_UP,
    v1::{ElectionResignRequest, LockHoldRequest, SessionCloseRequest},
};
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

fn giving_up<T>(message: T, cause: &[u8]) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.metadata_mut().insert(GAVE_UP, cause.try_into().unwrap());
    request
}

#[tokio::test]
async fn a_holder_that_gives_up_is_a_loss_in_every_place() {
    let place = tempfile::tempdir().unwrap();
    let trail = place.path().join("audit.log");
    let cluster =
        TestCluster::of(TestCluster::steady(1).http().setting("audit_log", trail.display().to_string())).await;
    let address = cluster.node(1).client_address();
    let mut node = cluster.raw(1);
    let session_id = node.open(3_600_000).await.unwrap();
    for cause in [&b""[..], &[0xff; 500]] {
        let token = node.try_lock("job", session_id).await.unwrap().token;
        node.lock.release(giving_up(raw::release("job", session_id, token), cause)).await.unwrap();
    }
    let token = node.try_lock("job", session_id).await.unwrap().token;
    let resign = ElectionResignRequest { name: "job".into(), session_id, token };
    node.election.resign(giving_up(resign, b"max-hold")).await.unwrap();
    node.try_lock("job", session_id).await.unwrap();
    let head = format!("Host: {address}\r\nConnection: close\r\nRingfence-Gave-Up:  Disk full ");
    let close = format!("DELETE /v1/sessions/{session_id:016x} HTTP/1.1\r\n{head}\r\n\r\n");
    assert_eq!(http::exchange(address, close.as_bytes()).await.unwrap().code, 200);
    // The second only waits, and so loses nothing.
    for holder_id in [7, 8] {
        let hold = LockHoldRequest { name: "job".into(), holder_id, ttl_ms: 3_600_000, ..Default::default() };
        node.lock.hold(LockHoldRequest { value: "anna".into(), ..hold }).await.unwrap();
    }
    for session_id in [8, 7] {
        node.session.close(giving_up(SessionCloseRequest { session_id, outcome: None }, b"UNRENEWED")).await.unwrap();
    }

    let history = Cli::of(&cluster).object(&["lock", "history", "job"]).await;
    assert_eq!(column(&history, "lost"), json!([false, true, true, true, true]));
    assert_eq!(column(&history, "reason"), json!([null, "?".repeat(64), "max-hold", "disk full", "unrenewed"]));
    let holder = history["holds"][4]["holder"].as_str().unwrap();
    assert!(
        holder.starts_with("gRPC client tonic/") && holder.ends_with(r#" on 127.0.0.1, id 7, value "anna""#),
        "{holder}"
    );
    let words = "the holder gave up, with no renewal confirmed";
    cluster.until_logged(1, words).await;
    let get = async |address, path| http::ask(address, "GET", path).await.unwrap().body;
    assert!(get(address, "/v1/events").await.contains(words));
    let metrics = get(cluster.node(1).http_address().unwrap(), "/metrics").await;
    assert!(metrics.contains("ringfence_locks_lost_total{cause=\"gave_up\"} 4\n"), "{metrics}");
    let is_loss = |line: &str| line.contains("lock.lost") && line.contains(r#""what":"unrenewed","why":"gave_up""#);
    poll("the audit line", async || std::fs::read_to_string(&trail).unwrap(), |text| text.lines().any(is_loss)).await;
}

#[tokio::test]
async fn an_etcd_holder_is_named_by_its_lease_address_and_value() {
    let (cluster, cli) = Cli::with_cluster(1).await;
    let address = cluster.node(1).client_address();
    for (path, body) in [
        ("lease/grant", r#"{"ID":2748,"TTL":3600}"#),
        ("election/campaign", r#"{"name":"am9i","lease":2748,"value":"YW5uYQ=="}"#),
        ("lease/revoke", r#"{"ID":2748}"#),
    ] {
        let head = format!("Host: {address}\r\nConnection: close\r\nContent-Length: {}", body.len());
        let request = format!("POST /v3/{path} HTTP/1.1\r\n{head}\r\n\r\n{body}");
        assert_eq!(http::exchange(address, request.as_bytes()).await.unwrap().code, 200);
    }
    let text = cli.text(&["lock", "history", "job"]).await;
    assert!(text.contains("etcd lease 0000000000000abc") && text.contains(r#"on 127.0.0.1, value "anna""#), "{text}");
}
