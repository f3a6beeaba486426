//! The monitoring endpoints as a supervisor uses them: liveness, readiness and metrics.

use std::{collections::BTreeSet, fs, process::Command, time::Duration};

use ringfence_cluster::Cluster;
use ringfence_etcd::proto::etcdserverpb::{PutRequest, RangeRequest, kv_client::KvClient};
use ringfence_harness::{
    TestCluster, http, raw,
    wait::{poll, until},
};

async fn get(cluster: &TestCluster, id: u64, path: &str) -> http::Answer {
    http::ask(cluster.node(id).http_address().unwrap(), "GET", path).await.unwrap()
}

/// Waits until a node's `/readyz` answers with this status code.
async fn says(cluster: &TestCluster, id: u64, code: u16) -> http::Answer {
    let read = async || get(cluster, id, "/readyz").await;
    poll(&format!("/readyz of node {id} to say {code}"), read, |answer| answer.code == code).await
}

/// Waits until a node's metrics contain `text`, and returns them.
async fn metrics_with(cluster: &TestCluster, id: u64, text: &str) -> String {
    poll(text, async || get(cluster, id, "/metrics").await.body, |figures| figures.contains(text)).await
}

/// Checks that a node is alive but not ready, and that it gives the lack of a leader as the reason.
async fn without_a_leader(cluster: &TestCluster, id: u64) {
    let answer = says(cluster, id, 503).await;
    assert!(answer.body.contains("no leader"), "{answer:?}");
    assert_eq!(get(cluster, id, "/livez").await.code, 200, "it is alive all the same");
    assert_eq!(sample(&get(cluster, id, "/metrics").await.body, "ringfence_leader"), Some(0.0));
}

/// Starts three nodes and waits until all are ready. Returns the cluster and its leader.
async fn ready() -> (TestCluster, u64) {
    let cluster = TestCluster::of(TestCluster::steady(3).http()).await;
    for id in cluster.ids() {
        says(&cluster, id, 200).await;
    }
    let leader = cluster.leader().await;
    (cluster, leader)
}

#[tokio::test]
async fn a_leader_is_ready_while_it_has_a_majority() {
    let (cluster, leader) = ready().await;
    let others = cluster.others(leader);
    cluster.kill(others.clone()).await;
    without_a_leader(&cluster, leader).await;
    for id in others {
        cluster.revive(id).await;
    }
    for id in cluster.ids() {
        says(&cluster, id, 200).await;
    }
}

#[tokio::test]
async fn a_follower_is_ready_while_somebody_leads() {
    let (cluster, leader) = ready().await;
    let [left, other] = [1, 2].map(|step| (leader - 1 + step) % 3 + 1);
    cluster.node(other).kill().await.unwrap();
    says(&cluster, left, 200).await;
    cluster.node(leader).kill().await.unwrap();
    without_a_leader(&cluster, left).await;
    cluster.revive(other).await;
    says(&cluster, left, 200).await;
}

#[tokio::test]
async fn a_member_that_starts_alone_is_not_ready() {
    let (cluster, _) = ready().await;
    cluster.kill_all().await.unwrap();
    cluster.node(1).spawn().unwrap();
    let address = cluster.node(1).http_address().unwrap().to_owned();
    until("the HTTP side to be there", async || http::ask(&address, "GET", "/livez").await).await;
    // The member's stored vote names a leader, but that leader isn't running.
    without_a_leader(&cluster, 1).await;
}

/// The counters that don't start from 0 after a restart.
const PERSISTENT_COUNTERS: [&str; 7] = [
    "ringfence_raft_term",
    "ringfence_raft_committed_index",
    "ringfence_raft_applied_index",
    "ringfence_raft_purged_index",
    "ringfence_raft_snapshot_index",
    "ringfence_revision",
    "ringfence_compacted_revision",
];

#[tokio::test]
async fn a_restarted_member_is_ready_once_it_has_caught_up_and_its_counters_never_fall() {
    let (cluster, leader) = ready().await;
    let (mut writer, restarted) = (cluster.raw(leader), leader % 3 + 1);
    let mut write = async |prefix| {
        for number in 0..20 {
            writer.put(&format!("{prefix}{number}"), &"v".repeat(1 << 20)).await.unwrap();
        }
        writer.status().await.unwrap().committed_index
    };
    write("a").await;
    let before = get(&cluster, restarted, "/metrics").await.body;
    cluster.node(restarted).kill().await.unwrap();
    let committed = write("b").await;

    cluster.node(restarted).spawn().unwrap();
    let address = cluster.node(restarted).http_address().unwrap().to_owned();
    until("the member to be ready", async || {
        let ask = async |path| http::ask(&address, "GET", path).await.map_err(|error| error.to_string());
        let figures = ask("/metrics").await?.body;
        for name in PERSISTENT_COUNTERS {
            let (was, is) = (sample(&before, name), sample(&figures, name));
            assert!(is.is_none() || is >= was, "{name} was {was:?} and is {is:?}");
        }
        assert_eq!(sample(&figures, "ringfence_keys").unwrap_or(40.0), 40.0);
        let answer = ask("/readyz").await?;
        if answer.code == 200 { Ok(()) } else { Err(answer.body) }
    })
    .await;
    let status = cluster.raw(restarted).status().await.unwrap();
    assert!(status.applied_index >= committed && status.caught_up(), "{status:?}");
}

/// The value of a metric without labels.
fn sample(text: &str, name: &str) -> Option<f64> {
    text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
}

/// Returns the metric families in `text`. Checks that each family follows Prometheus' text format:
/// help, type, then samples.
fn families(text: &str) -> BTreeSet<&str> {
    assert!(text.ends_with('\n'), "{text}");
    let mut names = BTreeSet::new();
    for block in text.split("# HELP ").skip(1) {
        let (help, rest) = block.split_once('\n').unwrap();
        let (name, words) = help.split_once(' ').unwrap();
        assert!(name.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_') && !words.is_empty(), "{help:?}");
        let (kind, samples) = rest.split_once('\n').unwrap();
        let kind = kind.strip_prefix(&format!("# TYPE {name} "));
        let ends: &[&str] = match kind {
            Some("gauge") => &[""],
            Some("counter") if name.ends_with("_total") => &[""],
            Some("histogram") => &["_bucket", "_sum", "_count"],
            _ => panic!("{kind:?} after the help of {name}"),
        };
        assert!(!samples.is_empty(), "{name} has no sample");
        for sample in samples.lines() {
            let (series, value) = sample.rsplit_once(' ').unwrap();
            let end = series.split('{').next().and_then(|own| own.strip_prefix(name));
            assert!(end.is_some_and(|end| ends.contains(&end)), "{sample:?} in {name}");
            assert!(value.parse::<f64>().is_ok_and(f64::is_finite), "{sample:?}");
        }
        assert!(names.insert(name), "{name} is there twice");
    }
    names
}

/// Returns the metric names that the manual lists. They are in backticks in the first column of its
/// tables.
fn documented() -> BTreeSet<String> {
    let manual = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/monitoring.md")).unwrap();
    let names = manual.lines().filter_map(|line| Some(line.strip_prefix("| `")?.split_once('`')?.0));
    names.filter(|name| name.starts_with("ringfence_") || name.starts_with("process_")).map(str::to_owned).collect()
}

/// Starts a cluster and runs some load of every kind. Returns the cluster and the leader's metrics.
async fn busy() -> (TestCluster, String) {
    let cluster = TestCluster::of(TestCluster::steady(3).http().tls().setting("monitored_jobs", "nightly=26h")).await;
    let leader = cluster.leader().await;
    let mut raw = cluster.raw(leader);
    let (session, other) = (raw.open(10_000).await.unwrap(), raw.open(10_000).await.unwrap());
    let claim = raw.try_lock("nightly", session).await.unwrap();
    raw.try_lock("nightly", other).await.unwrap_err();
    let held = raw::release("nightly", session, claim.token);
    raw.lock.release(held).await.unwrap();
    let figures = metrics_with(&cluster, leader, "follower_lag_entries").await;
    (cluster, figures)
}

#[tokio::test]
async fn the_metrics_are_those_that_the_manual_names() {
    let cluster = TestCluster::of(Cluster::builder().nodes(1).http()).await;
    says(&cluster, 1, 200).await;
    let before = get(&cluster, 1, "/metrics").await;
    cluster.raw(1).put("k", "v").await.unwrap();
    let after = get(&cluster, 1, "/metrics").await;
    assert_eq!(after.code, 200);
    assert!(after.head.iter().any(|line| line.starts_with("content-type: text/plain; version=0.0.4")), "{after:?}");
    for (name, was, is) in
        [("ringfence_revision", 1.0, 2.0), ("ringfence_keys", 0.0, 1.0), ("ringfence_is_leader", 1.0, 1.0)]
    {
        assert_eq!((sample(&before.body, name), sample(&after.body, name)), (Some(was), Some(is)), "{name}");
    }
    let (_cluster, figures) = busy().await;
    assert_eq!(families(&figures), documented().iter().map(String::as_str).collect());
}

/// Reads a file from `cluster/monitoring`.
fn monitoring(name: &str) -> String {
    fs::read_to_string(format!("{}/../../cluster/monitoring/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

/// Returns the metric names in a text, without the suffixes of histogram series.
fn named(text: &str) -> BTreeSet<&str> {
    let names = text.match_indices("ringfence_").map(|(at, _)| {
        let name = &text[at..];
        let name = &name[..name.find(|c: char| !c.is_ascii_lowercase() && c != '_').unwrap_or(name.len())];
        ["_bucket", "_sum", "_count"].iter().find_map(|end| name.strip_suffix(end)).unwrap_or(name)
    });
    names.collect()
}

#[tokio::test]
async fn the_dashboard_and_the_alerts_use_only_existing_metrics() {
    let (_cluster, figures) = busy().await;
    let there = families(&figures);
    for file in ["dashboard.json", "alerts.yaml"] {
        let text = monitoring(file);
        let named = named(&text);
        assert!(named.len() > 5, "{file}: {named:?}");
        let unknown: Vec<_> = named.difference(&there).collect();
        assert!(unknown.is_empty(), "{file} names {unknown:?}");
    }
    let dashboard: serde_json::Value = serde_json::from_str(&monitoring("dashboard.json")).unwrap();
    assert!(dashboard["panels"].as_array().is_some_and(|panels| !panels.is_empty()));
}

#[test]
fn the_manual_says_what_to_do_about_each_alert() {
    let alerts = monitoring("alerts.yaml");
    let alerts: BTreeSet<&str> = alerts.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")).collect();
    let manual = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/monitoring.md")).unwrap();
    let reported = manual.lines().filter_map(|line| line.strip_prefix("| `Ringfence")?.split_once("` | "));
    let reported: BTreeSet<String> = reported.map(|(name, _)| format!("Ringfence{name}")).collect();
    assert!(!alerts.is_empty());
    assert_eq!(alerts, reported.iter().map(String::as_str).collect());
}

#[test]
fn the_alerts_fire_when_they_should() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../cluster/monitoring");
    let arguments = ["test", "rules", "alerts_test.yaml", "alerts_days_test.yaml"];
    match Command::new("promtool").current_dir(folder).args(arguments).output() {
        Ok(output) => assert!(output.status.success(), "{output:?}"),
        Err(error) => ringfence_harness::skip(&format!("needs Prometheus' promtool: {error}")),
    }
}

#[tokio::test]
async fn the_leader_reports_the_members_that_it_cannot_reach() {
    let (cluster, leader) = ready().await;
    let other = leader % 3 + 1;
    let reachable = async |wanted: &str| {
        metrics_with(&cluster, leader, &format!("ringfence_member_reachable{{member=\"{other}\"}} {wanted}\n")).await;
    };
    reachable("1").await;
    cluster.node(other).kill().await.unwrap();
    reachable("0").await;
    let follower = (1..=3).find(|id| ![leader, other].contains(id)).unwrap();
    let figures = get(&cluster, follower, "/metrics").await.body;
    assert!(!figures.contains("ringfence_member_reachable"), "only the leader reports reachability: {figures}");
    cluster.revive(other).await;
    reachable("1").await;
}

/// Sends a GET to a node's client port, as monitoring tools for etcd do.
async fn ask_etcd(cluster: &TestCluster, id: u64, path: &str) -> (u16, String) {
    let answer = http::ask(cluster.node(id).client_address(), "GET", path).await.unwrap();
    (answer.code, answer.body)
}

#[tokio::test]
async fn a_member_without_a_leader_is_unhealthy_and_alive() {
    let (cluster, leader) = ready().await;
    let healthy = (200, r#"{"health":"true","reason":""}"#.to_owned());
    assert_eq!(ask_etcd(&cluster, leader, "/health").await, healthy);
    cluster.kill(cluster.others(leader)).await;
    let unhealthy = (503, r#"{"health":"false","reason":"RAFT NO LEADER"}"#.to_owned());
    poll("no leader", async || ask_etcd(&cluster, leader, "/health").await, |answer| *answer == unhealthy).await;
    // The liveness probe must still pass, or a supervisor would restart this member.
    assert_eq!(ask_etcd(&cluster, leader, "/health?serializable=true").await, healthy);
}

#[tokio::test]
async fn livez_and_readyz_run_the_checks_of_etcd() {
    let (cluster, leader) = ready().await;
    let asked = async |path: &str| ask_etcd(&cluster, leader, path).await;
    let well = (200, "ok\n".to_owned());
    for path in ["/livez", "/readyz", "/livez/serializable_read", "/readyz/linearizable_read", "/readyz/non_learner"] {
        assert_eq!(asked(path).await, well, "{path}");
    }
    let lines = ["data_corruption", "serializable_read", "linearizable_read", "non_learner"];
    let lines = lines.map(|check| format!("[+]{check} ok\n"));
    assert_eq!(asked("/readyz?verbose").await, (200, format!("{}ok\n", lines.concat())));
    assert_eq!(asked("/readyz?verbose&exclude=data_corruption").await, (200, format!("{}ok\n", lines[1..].concat())));
    assert_eq!(asked("/livez/linearizable_read").await.0, 404);

    cluster.kill(cluster.others(leader)).await;
    let (_, reasons) = poll("the last member not to be ready", async || asked("/readyz").await, |it| it.0 == 503).await;
    assert!(reasons.contains("[+]serializable_read ok\n[-]linearizable_read failed: "), "{reasons}");
    assert_eq!(asked("/livez").await, well);
    assert_eq!(asked("/readyz?exclude=linearizable_read").await, well);
    assert_eq!(asked("/readyz/linearizable_read").await.0, 503);
}

/// The metric series that etcd's official alert rules use.
const ETCD_ALERTS: [&str; 12] = [
    "etcd_server_has_leader",
    "etcd_server_leader_changes_seen_total",
    "etcd_server_proposals_failed_total",
    "etcd_disk_wal_fsync_duration_seconds_bucket",
    "etcd_disk_backend_commit_duration_seconds_bucket",
    "etcd_mvcc_db_total_size_in_bytes",
    "etcd_mvcc_db_total_size_in_use_in_bytes",
    "etcd_server_quota_backend_bytes",
    "grpc_server_handled_total",
    "grpc_server_handling_seconds_bucket",
    "process_resident_memory_bytes",
    "process_open_fds",
];

#[tokio::test]
async fn alerts_for_etcd_find_their_series_with_true_values() {
    let cluster = TestCluster::of(Cluster::builder().nodes(1)).await;
    let mut kv = KvClient::connect(cluster.node(1).endpoint()).await.unwrap();
    for _ in 0..5 {
        kv.put(PutRequest { key: "k".into(), value: "v".into(), ..PutRequest::default() }).await.unwrap();
    }
    let future = RangeRequest { key: "k".into(), revision: 1_000_000, ..RangeRequest::default() };
    kv.range(future).await.unwrap_err();
    let (code, figures) = ask_etcd(&cluster, 1, "/metrics").await;
    assert_eq!(code, 200);
    for name in ETCD_ALERTS {
        let is_there =
            figures.lines().any(|line| line.strip_prefix(name).is_some_and(|rest| rest.starts_with([' ', '{'])));
        assert!(is_there || !cfg!(target_os = "linux"), "{name} is missing: {figures}");
    }
    let calls = |code: &str, method: &str, count: u64| {
        let labels = format!("grpc_code=\"{code}\",grpc_method=\"{method}\",grpc_service=\"etcdserverpb.KV\"");
        let line = format!("grpc_server_handled_total{{{labels},grpc_type=\"unary\"}} {count}\n");
        assert!(figures.contains(&line), "{line} is missing: {figures}");
    };
    calls("OK", "Put", 5);
    calls("Unavailable", "Put", 0);
    calls("OutOfRange", "Range", 1);
    assert_eq!(sample(&figures, "etcd_server_leader_changes_seen_total"), Some(1.0));
    let synced = sample(&figures, "etcd_disk_wal_fsync_duration_seconds_count").unwrap();
    assert!(synced >= 5.0, "each put was synced: {synced}");
}

#[tokio::test]
async fn slow_writes_are_logged_with_a_breakdown_of_their_time() {
    // Use two members. With three, the followers could commit the write before the leader's own
    // sync is done, and the log line would lack that sync's duration.
    let cluster = TestCluster::of(TestCluster::steady(2).setting("slow_request_ms", 20)).await;
    let leader = cluster.leader().await;
    let other = cluster.node(cluster.others(leader)[0]);
    until("a write to be slow", async || {
        let mut writer = cluster.raw(leader);
        other.pause().await.unwrap();
        let written = tokio::spawn(async move { writer.put("config/\u{1b}colour", "blue").await });
        tokio::time::sleep(Duration::from_millis(60)).await;
        other.resume().await.unwrap();
        written.await.unwrap().map_err(|status| status.to_string())?;
        let log = fs::read_to_string(cluster.node(leader).log()).unwrap();
        let line = log.lines().find(|line| line.contains("a slow write") && line.contains("put")).map(str::to_owned);
        line.filter(|line| line.contains("colour")).ok_or(log)
    })
    .await;
    let log = fs::read_to_string(cluster.node(leader).log()).unwrap();
    let line = log.lines().find(|line| line.contains("colour")).unwrap();
    for part in ["took_ms", "queue_ms", "commit_ms", "sync_ms", "apply_ms", "left_out"] {
        assert!(line.contains(part), "{part} in {line}");
    }
    assert!(!line.contains("config/\u{1b}"), "names are escaped: {line:?}");
}

#[tokio::test]
async fn requests_are_counted_by_api_and_by_outcome() {
    let (cluster, leader) = ready().await;
    let client = cluster.client().await;
    client.kv().put("secret", "v").await.unwrap();
    let mut raw = cluster.raw(leader);
    raw.put("secret", "v").await.unwrap();
    raw.put("", "v").await.unwrap_err();
    let address = cluster.node(leader).client_address().to_owned();
    for path in ["/v1/kv/secret", "/v1/kv/secret/none", "/secret", "/v3/secret", "/page/secret"] {
        http::ask(&address, "GET", path).await.unwrap();
    }
    let mut reported = String::new();
    for id in cluster.ids() {
        reported.push_str(&get(&cluster, id, "/metrics").await.body);
    }
    for (door, method, outcome, reason) in [
        ("link", "Kv/Put", "ok", ""),
        ("grpc", "Kv/Put", "ok", ""),
        ("grpc", "Kv/Put", "refused", "INVALID_KEY"),
        ("http", "GET /v1/kv/{key}", "ok", ""),
        ("http", "GET /v1/kv/{key}", "refused", "NO_SUCH_KEY"),
        ("http", "other", "refused", "NO_SUCH_PATH"),
    ] {
        let labels = format!("{{door=\"{door}\",method=\"{method}\",outcome=\"{outcome}\"}}");
        let count = sample(&reported, &format!("ringfence_requests_total{labels}"));
        assert!(count.is_some_and(|count| count >= 1.0), "{labels}: {count:?} in {reported}");
        let refusals = format!("ringfence_refusals_total{{reason=\"{reason}\"}}");
        assert!(reason.is_empty() || reported.contains(&refusals), "{reason}");
    }
    assert!(!reported.contains("secret"), "user input must not become a label: {reported}");
}

#[tokio::test]
async fn the_monitoring_port_serves_nothing_else() {
    let cluster = TestCluster::of(Cluster::builder().nodes(1).http()).await;
    let address = cluster.node(1).http_address().unwrap();
    for path in ["/", "/metrics/", "/v1/kv", "/livez/..", "/%00"] {
        assert_eq!(http::ask(address, "GET", path).await.unwrap().code, 404, "{path}");
    }
    for method in ["POST", "PUT", "DELETE"] {
        assert_eq!(http::ask(address, method, "/metrics").await.unwrap().code, 405, "{method}");
    }
    assert_eq!(get(&cluster, 1, "/livez").await.body, "ok\n");
}

/// How many ports a process listens on, according to the kernel's own tables.
fn listening(pid: i32) -> usize {
    let links = fs::read_dir(format!("/proc/{pid}/fd")).unwrap();
    let open: BTreeSet<String> = links
        .filter_map(|link| fs::read_link(link.ok()?.path()).ok())
        .filter_map(|to| Some(to.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.to_owned()))
        .collect();
    let tables =
        ["tcp", "tcp6"].map(|table| fs::read_to_string(format!("/proc/{pid}/net/{table}")).unwrap_or_default());
    let sockets = tables.iter().flat_map(|table| table.lines().skip(1));
    sockets
        .map(|line| line.split_whitespace().collect::<Vec<_>>())
        .filter(|fields| fields.get(3) == Some(&"0A") && fields.get(9).is_some_and(|inode| open.contains(*inode)))
        .count()
}

#[tokio::test]
async fn the_monitoring_port_is_closed_unless_it_is_configured() {
    let without = TestCluster::start(1).await;
    let with = TestCluster::of(Cluster::builder().nodes(1).http()).await;
    assert_eq!(listening(without.pid(1)), 2, "clients and peers");
    assert_eq!(listening(with.pid(1)), 3, "and the HTTP side");
}
