//! The cluster says whether a job has run: in the lock history, the metrics and the audit trail.

use std::fs;

use ringfence_client::Error;
use ringfence_cluster::Cluster;
use ringfence_harness::{TestCluster, cli::Cli, http, raw, wait::poll};
use ringfence_proto::v1::{LockReleaseRequest, SessionCloseRequest, job_outcome::Outcome};
use serde_json::{Value, json};

use crate::common::{path, roles_on, save_as_etcdctl, words, write_file};

/// Runs `lock history`, and returns these fields of each hold.
async fn history(cli: &Cli, arguments: &str, fields: &[&str]) -> Value {
    let history = cli.object(&words(&format!("lock history {arguments}"))).await;
    let row = |hold: &Value| fields.iter().map(|field| hold[field].clone()).collect::<Value>();
    history["holds"].as_array().unwrap().iter().map(row).collect()
}

async fn metric(cluster: &TestCluster, id: u64, series: &str) -> Option<f64> {
    let text = http::ask(cluster.node(id).http_address().unwrap(), "GET", "/metrics").await.ok()?.body;
    text.lines().find_map(|line| line.strip_prefix(series)?.trim().parse().ok())
}

#[tokio::test]
async fn each_attempt_keeps_its_outcome_through_a_failover_and_a_restart_of_all_members() {
    let builder = TestCluster::steady(3).http().setting("snapshot_entries", 100);
    let cluster = TestCluster::of(builder.setting("monitored_jobs", "nightly=26h, idle=1h")).await;
    cluster.level().await;
    let alice = roles_on(&cluster, &[("bob", &["--lock", "nightly/*"])]).await;
    let run = async |name, script| alice.run(&["once", name, "--", "sh", "-c", script]).await.status.code();
    assert_eq!(run("nightly/1", "true").await, Some(0));
    assert_eq!(run("nightly/2", "exit 137").await, Some(137));
    let leader = cluster.leader().await;
    cluster.kill([leader]).await;
    assert_eq!(run("nightly/2", "kill -9 $$").await, Some(137));
    cluster.revive(leader).await;
    alice.run(&["lock", "run", "secret", "--", "false"]).await;
    alice.text(&["lock", "run", "nightly-test", "--", "true"]).await;

    // With snapshots after the attempts, no restart can find them in the log.
    cluster.settle().await;
    let applied = cluster.raw(1).status().await.unwrap().applied_index;
    for id in cluster.ids() {
        while cluster.raw(id).status().await.unwrap().snapshot_index < applied {
            alice.text(&["kv", "put", "filler", "1"]).await;
        }
        let file = cluster.node(id).data().join(".lock-history");
        let read = async || String::from_utf8_lossy(&fs::read(&file).unwrap_or_default()).into_owned();
        poll("the last attempt in the file", read, |text| text.contains("nightly-test")).await;
    }
    cluster.kill(cluster.ids()).await;
    cluster.spawn(cluster.ids());
    alice.until_succeeds(&["kv", "get", "filler"]).await;

    let fields = ["name", "outcome", "exit_code", "signal"];
    let attempts = [
        json!(["nightly/1", "succeeded", 0, null]),
        json!(["nightly/2", "failed", 137, null]),
        json!(["nightly/2", "failed", null, 9]),
    ];
    assert_eq!(history(&alice, "nightly/ --prefix", &fields).await, json!(attempts));
    assert_eq!(history(&alice, "nightly/2", &fields).await, json!(attempts[1..]));
    assert_eq!(history(&alice, "--failed", &["name"]).await, json!([["nightly/2"], ["nightly/2"], ["secret"]]));
    assert_eq!(history(&alice, "nightly/ --prefix --lost", &["name"]).await, json!([]));
    let text = alice.text(&words("lock history nightly/ --prefix")).await;
    for words in ["succeeded after 0.", " s: exit code 137", " s: signal 9", "sh on ", "as alice"] {
        assert!(text.contains(words), "{words}: {text}");
    }

    let home = tempfile::tempdir().unwrap();
    let bob = Cli::of(&cluster).at_home(home.path());
    bob.text(&["login", "bob", "--password-file", &write_file(home.path(), "password", "secret")]).await;
    assert_eq!(history(&bob, "--failed", &fields).await, json!(attempts[1..]));
    assert_eq!(history(&bob, "n --prefix", &fields).await, json!(attempts));
    assert_eq!(bob.fails(1, &words("lock history secr --prefix")).await["error"], "FORBIDDEN");

    let succeeded_s = history(&alice, "nightly/1", &["to_wall_ms"]).await[0][0].as_f64().unwrap() / 1000.0;
    let last = |name| format!("ringfence_job_last_success_timestamp_seconds{{name=\"{name}\"}}");
    let of_all = async || {
        futures::future::join_all([1, 2, 3].map(async |id| metric(&cluster, id, &last("nightly")).await)).await
    };
    poll("the last success", of_all, |all| all.iter().all(Option::is_some) && all.contains(&Some(succeeded_s))).await;
    assert_eq!(metric(&cluster, 1, &last("idle")).await, Some(0.0));
    assert_eq!(metric(&cluster, 1, "ringfence_job_overdue_after_seconds{name=\"idle\"}").await, Some(3600.0));
}

#[tokio::test]
async fn a_library_and_a_plain_client_report_outcomes_and_a_prefix_pages_through_them() {
    let (cluster, client) = TestCluster::with_client(1).await;
    cluster.level().await;
    let failing = client.once("job/a").run(async |_| Err::<(), _>(Error::Closed)).await;
    assert_eq!(failing, Err(Error::Closed));
    client.once("job/a").run(async |_| Ok::<_, Error>(())).await.unwrap();
    let mut node = cluster.raw(1);
    let session_id = node.open(60_000).await.unwrap();
    let token = node.try_lock("job/b", session_id).await.unwrap().token;
    let outcome = Some(Outcome::ExitCode(3).into());
    node.lock.release(LockReleaseRequest { outcome, ..raw::release("job/b", session_id, token) }).await.unwrap();
    node.try_lock("job/c", session_id).await.unwrap();
    node.session.close(SessionCloseRequest { session_id, outcome }).await.unwrap();
    client.lock("job/d").acquire().await.unwrap().release().await.unwrap();
    let _held = client.lock("job/e").acquire().await.unwrap();

    let cli = Cli::of(&cluster);
    let all = json!([
        ["job/a", "failed"],
        ["job/a", "succeeded"],
        ["job/b", "failed"],
        ["job/c", "failed"],
        ["job/d", null],
        ["job/e", null]
    ]);
    assert_eq!(history(&cli, "job/ --prefix", &["name", "outcome"]).await, all);
    let mut request =
        ringfence_proto::v1::LockHistoryRequest { name: "job/".into(), prefix: true, limit: 1, ..Default::default() };
    for expected in all.as_array().unwrap().iter().rev() {
        let mut page = client.locks().history_as_sent(request.clone()).await.unwrap();
        assert_eq!(json!([raw::text(&page.holds[0].name), page.holds[0].verdict()]), *expected);
        assert_eq!(page.more, *expected != all[0]);
        request.before = page.holds.pop();
    }
}

#[tokio::test]
async fn the_newest_failure_is_listed_after_more_outcomes_than_a_minute_keeps() {
    let cluster = TestCluster::of(TestCluster::steady(1)).await;
    cluster.level().await;
    let fail = async |name: String, times: usize| {
        let mut node = cluster.raw(1);
        let session_id = node.open(600_000).await.unwrap();
        for _ in 0..times {
            let token = node.try_lock(&name, session_id).await.unwrap().token;
            let outcome = Some(Outcome::ExitCode(1).into());
            node.lock.release(LockReleaseRequest { outcome, ..raw::release(&name, session_id, token) }).await.unwrap();
        }
    };
    futures::future::join_all((0..100).map(|job| fail(format!("busy/{job}"), 55))).await;
    fail("busy/0".to_owned(), 1).await;
    let cli = Cli::of(&cluster);
    let newest = history(&cli, "busy/0 --failed --limit 1", &["name", "token"]).await;
    assert_eq!(history(&cli, "--failed --limit 1", &["name", "token"]).await, newest);
}

#[tokio::test]
async fn the_trail_records_backups_and_outcomes_and_a_metric_has_the_last_backup() {
    let place = tempfile::tempdir().unwrap();
    let trail = place.path().join("audit.log");
    let cluster = TestCluster::of(TestCluster::steady(1).http().setting("audit_log", path(&trail))).await;
    cluster.level().await;
    let cli = Cli::of(&cluster);
    let last_backup = async || metric(&cluster, 1, "ringfence_backup_timestamp_seconds").await.unwrap();
    cli.text(&["backup", "--stale", path(&place.path().join("stale"))]).await;
    assert_eq!(last_backup().await, 0.0);
    save_as_etcdctl(&cluster, &place.path().join("etcd")).await;
    assert!(last_backup().await > 0.0);
    let alice = roles_on(&cluster, &[]).await;
    alice.text(&["backup", path(&place.path().join("whole"))]).await;
    alice.run(&["lock", "run", "job", "--", "sh", "-c", "exit 17"]).await;

    let text =
        poll("the release", async || fs::read_to_string(&trail).unwrap(), |text| text.contains("exit code 17")).await;
    let events = text.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let backups: Vec<_> = events
        .filter(|event| event["event"].as_str().unwrap().starts_with("backup."))
        .map(|event| json!(["event", "what", "why", "principal", "address"].map(|field| &event[field])))
        .collect();
    let expected = [("ringfence", Some("stale"), ""), ("etcd", None, ""), ("ringfence", None, "alice")];
    let both = |(format, why, user)| {
        ["backup.begun", "backup.finished"].map(|event| json!([event, format, why, user, "127.0.0.1"]))
    };
    assert_eq!(backups, expected.map(both).concat());
}

#[tokio::test]
async fn a_restored_cluster_knows_a_jobs_last_success_from_its_records() {
    let (old, cli) = Cli::with_cluster(1).await;
    cli.text(&words("once invoices/2026-03 -- true")).await;
    let succeeded_ms = cli.object(&words("once invoices/2026-03 -- true")).await["finished_wall_ms"].as_f64().unwrap();
    cli.text(&words("once invoices-test/2026-03 -- true")).await;
    cli.text(&words("kv put invoices/2026-04~once running")).await;
    let backup = old.directory().join("backup");
    cli.text(&["backup", backup.to_str().unwrap()]).await;
    let new = TestCluster::prepare(
        Cluster::builder().name("restored").nodes(1).http().setting("monitored_jobs", "invoices=32d"),
    );
    new.restore(1, &backup).await;
    new.revive(1).await;
    let last = async || metric(&new, 1, "ringfence_job_last_success_timestamp_seconds{name=\"invoices\"}").await;
    assert_eq!(poll("the metric", last, Option::is_some).await, Some(succeeded_ms / 1000.0));
}

#[tokio::test]
async fn a_team_chooses_the_names_that_strangers_see_without_a_restart() {
    let cluster = TestCluster::of(Cluster::builder().nodes(1).http()).await;
    let rights = |keys| ["--read", keys, "--write", keys, "--lock", keys];
    let admin = roles_on(&cluster, &[("web", &rights("web/*")), ("covert", &rights("covert/*"))]).await;
    let home = tempfile::tempdir().unwrap();
    let (team, password) = (Cli::of(&cluster).at_home(home.path()), cluster.directory().join("password"));
    for user in ["covert", "web"] {
        team.text(&["login", user, "--password-file", path(&password)]).await;
        team.text(&["lock", "run", &format!("{user}/nightly"), "--", "true"]).await;
        let held = team.object(&["lock", "acquire", &format!("{user}/leader"), "--detach", "--ttl", "1h"]).await;
        admin.text(&["session", "close", held["session"].as_str().unwrap()]).await;
    }
    let address = cluster.node(1).http_address().unwrap();
    let metrics = async || http::ask(address, "GET", "/metrics").await.unwrap().body;
    let unnamed = poll("the metrics", metrics, |text| text.contains("lock_lost_timestamp_seconds")).await;
    assert!(!unnamed.contains("web") && !unnamed.contains("covert"), "{unnamed}");

    assert_eq!(team.fails(1, &words("monitor add covert/*")).await["error"], "FORBIDDEN");
    team.text(&words("monitor add web/nightly --overdue-after 1h")).await;
    team.text(&words("monitor add web/leader")).await;
    let named = poll("the user", metrics, |text| text.contains("user=\"web\"")).await;
    assert!(!named.contains("covert") && !named.contains("web/leader"), "{named}");
    let succeeded_ms = history(&team, "web/nightly", &["to_wall_ms"]).await[0][0].as_f64().unwrap();
    let of_job =
        async |name| metric(&cluster, 1, &format!("ringfence_job_{name}_seconds{{name=\"web/nightly\"}}")).await;
    assert_eq!(of_job("last_success_timestamp").await, Some(succeeded_ms / 1000.0));
    assert_eq!(of_job("overdue_after").await, Some(3600.0));
    let listed = json!([{"name": "web/leader", "overdue_after_ms": null}, {"name": "web/nightly", "overdue_after_ms": 3_600_000}]);
    assert_eq!(json!(team.objects(&words("monitor list web/")).await), listed);

    team.text(&words("monitor remove web/nightly")).await;
    team.text(&words("monitor remove web/leader")).await;
    assert_eq!(team.run(&words("monitor remove web/leader")).await.status.code(), Some(3));
    poll("the names' removal", metrics, |text| !text.contains("web")).await;
}

#[tokio::test]
async fn a_full_state_names_its_largest_prefix_to_those_who_may_read_it() {
    let cluster = TestCluster::of(Cluster::builder().nodes(1).setting("state_bytes_max", 1 << 20)).await;
    let admin = roles_on(&cluster, &[("bob", &["--read", "app/*", "--write", "app/*"])]).await;
    let value = "v".repeat(50_000);
    admin.text(&["kv", "put", "app/large", &value]).await;
    let mut number = 0;
    while admin.run(&["kv", "put", &format!("jobs/tick/{number}"), &value]).await.status.success() {
        number += 1;
    }
    let said = async |cli: &Cli, line: &[&str]| {
        let output = cli.run(line).await;
        raw::text(&[output.stdout, output.stderr].concat())
    };
    let lines = [&["kv", "put", "app/more", &value][..], &["cluster", "status"]];
    for line in lines {
        poll("the prefix", async || said(&admin, line).await, |said| said.contains("prefix is \"jobs/tick/\"")).await;
    }
    let home = tempfile::tempdir().unwrap();
    let bob = Cli::of(&cluster).at_home(home.path());
    bob.text(&["login", "bob", "--password-file", path(&cluster.directory().join("password"))]).await;
    for line in lines {
        let said = said(&bob, line).await;
        assert!(said.contains("full") && !said.contains("jobs/"), "{said}");
    }
}
