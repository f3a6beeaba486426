//! The deployment files for containers: the server accepts their settings, and their health check
//! reports whether the server is ready.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Output,
};

use ringfence_cluster::Cluster;
use ringfence_harness::{TestCluster, binaries, wait::within};
use tokio::process::Command;

fn file(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../cluster").join(name)
}

/// Returns the server's variables in a file, written as `NAME: value` or
/// `{name: NAME, value: "value"}`. If a variable occurs more than once, the first value is used.
fn variables(name: &str) -> Vec<(String, String)> {
    // A backslash continues a string on the next line.
    let text =
        fs::read_to_string(file(name)).unwrap().replace("\\\n", "\u{0}").replace("\n              value:", " value:");
    let mut found: Vec<(String, String)> = Vec::new();
    // The scripts' lines name variables too.
    for line in text.lines().map(str::trim).filter(|line| line.starts_with("- ") || line.starts_with("RINGFENCE_")) {
        let Some(at) = line.find("RINGFENCE_") else { continue };
        let (name, value) = line[at..].split_once([':', ',', ' ']).unwrap_or_default();
        let value = value.trim().trim_start_matches("value:").trim_matches([' ', '"', '}']);
        let value: String = value.split('\u{0}').map(str::trim_start).collect();
        if !name.is_empty()
            && name.chars().all(|c| c == '_' || c.is_ascii_uppercase())
            && found.iter().all(|(there, _)| there != name)
        {
            found.push((name.to_owned(), value.replace("$(NAMESPACE)", "prod")));
        }
    }
    // The certificates exist only in the containers, which `tests/compat/containers` starts.
    found.retain(|(name, _)| !name.starts_with("RINGFENCE_PEER_TLS_") && name != "RINGFENCE_TRUSTED_NETWORK");
    found.push(("RINGFENCE_TRUSTED_NETWORK".to_owned(), "peers".to_owned()));
    found
}

#[tokio::test]
async fn the_server_accepts_the_deployment_settings() {
    let own = [("NODE_ID", "1"), ("CLIENT_ADDRESS", "CLIENT"), ("PEER_ADDRESS", "PEER")];
    for (name, host, domain) in [
        ("compose/compose.yaml", "node1", ""),
        ("kubernetes/ringfence.yaml", "ringfence-0.ringfence-members", ".prod.svc"),
    ] {
        let variables = variables(name);
        assert!(variables.len() >= 7, "{variables:?}");
        let mut command = Command::new(binaries::server());
        command.env_clear().arg("--check-config").envs(variables.iter().cloned());
        for (key, value) in own {
            let value =
                value.replace("CLIENT", &format!("{host}{domain}:7601")).replace("PEER", &format!("{host}:7611"));
            command.env(format!("RINGFENCE_{key}"), value);
        }
        let output = within("the check to end", command.output()).await.unwrap();
        assert!(output.status.success(), "{name}: {variables:?}: {output:?}");
    }
}

/// Runs the Kubernetes manifest's script at index `number` as the pod would, with `data` as the
/// pod's data directory.
async fn run_in_pod(number: usize, pod: &str, data: &Path, restore: &str) -> Output {
    let text = fs::read_to_string(file("kubernetes/ringfence.yaml")).unwrap();
    let script = text.split("\n            - |\n").nth(number + 1).unwrap();
    let script: Vec<&str> =
        script.lines().take_while(|line| line.starts_with("              ")).map(str::trim).collect();
    let script = script.join("\n").replace("exec ringfenced", "exec \"$SERVER\" --check-config");
    // That job asks the cluster's Service until it answers. `tests/compat/containers` has one.
    let script = script.replace("await_name &", ":");
    let mut command = Command::new("/bin/sh");
    command.env_clear().envs(variables("kubernetes/ringfence.yaml")).env("SERVER", binaries::server());
    command.args(["-ec", &script.replace("ringfenced restore", "\"$SERVER\" restore")]).kill_on_drop(true);
    command.envs([("HOSTNAME", pod), ("NAMESPACE", "prod"), ("RESTORE", restore)]).env("RINGFENCE_DATA_DIR", data);
    let output = within("the script to end", command.output()).await.unwrap();
    assert!(output.status.success(), "{output:?}");
    output
}

#[tokio::test]
async fn a_fourth_pod_joins() {
    for (pod, join) in [("ringfence-2", "join = false"), ("ringfence-3", "join = true")] {
        let output = run_in_pod(0, pod, Path::new("/nowhere"), "false").await;
        assert!(String::from_utf8_lossy(&output.stdout).contains(join), "{output:?}");
    }
}

#[tokio::test]
async fn only_the_first_pod_restores_and_only_once() {
    let volume = tempfile::tempdir().unwrap();
    let (data, backup) = (volume.path().join("data"), volume.path().join("restore.backup"));
    fs::copy(file("../tests/data/released/628441e/cluster.backup"), &backup).unwrap();
    // This backup's locks have a TTL of a day.
    fs::write(volume.path().join("restore.backup.options"), "--lock-wait 10m\n").unwrap();
    for (pod, restore) in [("ringfence-0", "false"), ("ringfence-1", "true")] {
        run_in_pod(1, pod, &data, restore).await;
        assert!(!data.exists());
    }
    for _ in 0..2 {
        run_in_pod(1, "ringfence-0", &data, "true").await;
        assert!(data.join("log").exists() && !backup.exists());
    }
}

#[tokio::test]
async fn a_pod_knows_its_number_and_its_names() {
    let output = run_in_pod(0, "ringfence-1", Path::new("/nowhere"), "false").await;
    let reported = String::from_utf8_lossy(&output.stdout);
    for known in ["node_id = 2 ", "ringfence.prod,", "ringfence.prod.svc.cluster.local,", "ringfence-page.prod.svc,"] {
        assert!(reported.contains(known), "{known}: {output:?}");
    }
}

#[tokio::test]
async fn the_health_check_reports_readiness() {
    let cluster = TestCluster::of(Cluster::builder().nodes(1).http()).await;
    let address = cluster.node(1).http_address().unwrap().to_owned();
    let healthy = async |listen: &str| {
        let mut command = Command::new("bash");
        command.arg(file("compose/healthy")).env("RINGFENCE_METRICS_LISTEN", listen);
        within("the health check", command.output()).await.unwrap().status.success()
    };
    assert!(healthy(&address).await);
    assert!(healthy(&address.replace("127.0.0.1", "0.0.0.0")).await);
    cluster.node(1).stop().await.unwrap();
    assert!(!healthy(&address).await);
    assert!(healthy("").await, "there is nothing to ask");
}
