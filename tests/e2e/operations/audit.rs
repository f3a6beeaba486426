//! The audit trail of real members: each event has its line, regardless of which member leads.

use std::{collections::BTreeMap, path::Path};

use ringfence_cluster::Cluster;
use ringfence_harness::{
    TestCluster,
    cli::{Cli, next},
    http,
    wait::{poll, until},
};
use serde_json::Value;

/// Parses the complete lines of a file. The last line is skipped if it is only half written.
fn lines(path: &Path) -> Vec<Value> {
    let text = std::fs::read_to_string(path).unwrap_or_default();
    let whole = text.rfind('\n').map_or("", |end| &text[..end]);
    let line = |line: &str| serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}"));
    whole.lines().filter(|line| !line.is_empty()).map(line).collect()
}

/// Counts, for each token of a lock, the lines that log its grant and its release.
fn turns(path: &Path, lock: &str) -> BTreeMap<u64, [usize; 2]> {
    let mut turns = BTreeMap::<u64, [usize; 2]>::new();
    for line in lines(path).iter().filter(|line| line["lock"] == lock) {
        let turn = turns.entry(line["token"].as_u64().unwrap()).or_default();
        turn[0] += usize::from(line["event"] == "lock.taken");
        turn[1] += usize::from(line["event"] == "lock.released");
    }
    turns
}

#[tokio::test]
async fn each_turn_of_a_lock_is_logged_across_leader_changes() {
    const TURNS: usize = 6;
    let place = tempfile::tempdir().unwrap();
    // All members share one file here. On separate machines each would have its own.
    let log = place.path().join("audit.log");
    let cluster = TestCluster::of(TestCluster::steady(3).setting("audit_log", log.display().to_string())).await;
    let cli = Cli::of(&cluster);
    let hold = async |lock: &str| assert_eq!(cli.text(&["lock", "run", lock, "--", "echo", "held"]).await, "held\n");
    for _ in 0..TURNS {
        hold("handed over").await;
        cli.text(&["cluster", "transfer-leader"]).await;
    }
    let reported = async |lock: &str| {
        let is_whole = |[taken, released]: &[usize; 2]| *taken > 0 && *released > 0;
        poll("all turns", async || turns(&log, lock), |turns| turns.len() == TURNS && turns.values().all(is_whole))
            .await
    };
    assert!(reported("handed over").await.values().all(|turn| *turn == [1, 1]));
    // A member may answer before it writes its audit line, so poll.
    let read = async || lines(&log).iter().filter(|line| line["event"] == "leader.transferred").count();
    let transfers = poll("all transfers in the trail", read, |transfers| *transfers >= TURNS).await;
    assert_eq!(transfers, TURNS);

    // If a member dies before it has written its audit lines, it writes them after its restart.
    for _ in 0..TURNS {
        let leader = cluster.leader().await;
        hold("killed").await;
        cluster.node(leader).kill().await.unwrap();
        cluster.restart(leader).await.unwrap();
    }
    reported("killed").await;
}

#[tokio::test]
async fn waits_losses_changes_and_refusals_are_logged_in_the_current_file() {
    let place = tempfile::tempdir().unwrap();
    let [log, old] = ["audit.log", "audit.log.1"].map(|name| place.path().join(name));
    let cluster = TestCluster::of(Cluster::builder().nodes(1).setting("audit_log", log.display().to_string())).await;
    let cli = Cli::of(&cluster).at_home(place.path());
    let line = async |event: &str| {
        until(event, async || {
            let all = lines(&log);
            all.iter().find(|line| line["event"] == event).cloned().ok_or(all)
        })
        .await
    };

    cli.text(&["kv", "put", "l/value", "a secret"]).await;
    let (mut first, mut said) = cli.start(&["lock", "acquire", "l"]);
    let held = next(&mut said).await;
    let (mut second, mut waits) = cli.start(&["lock", "acquire", "l"]);
    let waiting = line("lock.waits").await;
    let token = held["token"].to_string();
    cli.text(&["lock", "release", "l", "--token", &token, "--force", "--reason", "it hangs"]).await;
    let granted = next(&mut waits).await;
    assert_eq!(granted["token"], waiting["token"]);
    let lost = line("lock.lost").await;
    assert_eq!((&lost["token"], &lost["why"], &lost["session"]), (&held["token"], &"forced".into(), &held["session"]));
    assert_eq!(line("lock.forced").await["what"], "it hangs");
    assert_eq!(line("lock.forced").await["token"], held["token"]);
    assert_eq!(line("lock.granted").await["token"], waiting["token"]);
    first.kill().await.unwrap();
    second.kill().await.unwrap();

    // Rename the file, as logrotate does.
    std::fs::rename(&log, &old).unwrap();
    let password = place.path().join("password");
    std::fs::write(&password, "wonderland").unwrap();
    cli.text(&["access", "on", "--admin", "alice", "--password-file", &password.display().to_string()]).await;
    line("access.on").await;
    assert_eq!(line("user.put").await["name"], "alice");
    let address = cluster.node(1).client_address();
    let trace = "4bf92f3577b34da6a3ce929d0e0e4736";
    let head = format!("Host: {address}\r\nConnection: close\r\ntraceparent: 00-{trace}-00f067aa0ba902b7-01");
    let answer = http::exchange(address, format!("GET /v1/kv/other HTTP/1.1\r\n{head}\r\n\r\n").as_bytes()).await;
    assert_eq!(answer.unwrap().code, 403);
    let refused = line("refused").await;
    assert_eq!((&refused["trace"], &refused["why"]), (&trace.into(), &"forbidden".into()));

    for path in [&log, &old] {
        let text = std::fs::read_to_string(path).unwrap();
        assert!(!text.contains("secret") && !text.contains("wonderland") && !text.contains("argon2"), "{text}");
    }
}
