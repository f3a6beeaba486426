//! `scripts/cluster`, whose cluster keeps running after the command that started it.

use std::{
    path::PathBuf,
    process::{Command as Blocking, Output, Stdio},
};

use ringfence_harness::{
    binaries,
    cli::{next_line, printed},
    raw::{Raw, text},
    wait::within,
};
use serde_json::Value;
use tempfile::TempDir;
use tokio::process::Command;

/// A `scripts/cluster` cluster in a temporary directory. Dropping this value stops the cluster.
struct LocalCluster {
    directory: TempDir,
}

impl LocalCluster {
    fn new() -> Self {
        Self { directory: tempfile::tempdir().unwrap() }
    }

    fn place(&self) -> PathBuf {
        self.directory.path().join("place")
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(binaries::tool());
        command.env("RINGFENCED", binaries::server()).current_dir(self.directory.path()).stdin(Stdio::null());
        command.arg("--directory").arg("place").args(arguments).kill_on_drop(true);
        command
    }

    async fn run(&self, arguments: &[&str]) -> Output {
        within("the command to end", self.command(arguments).output()).await.unwrap()
    }

    async fn done(&self, arguments: &[&str]) -> String {
        let output = self.run(arguments).await;
        assert!(output.status.success(), "{arguments:?}: {output:?}");
        text(&output.stdout)
    }

    async fn fails(&self, arguments: &[&str], words: &str) {
        let output = self.run(arguments).await;
        assert!(!output.status.success() && text(&output.stderr).contains(words), "{arguments:?}: {output:?}");
    }

    async fn status(&self) -> Vec<Value> {
        let lines = self.done(&["status", "--json"]).await;
        lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    /// Returns each node's condition.
    async fn conditions(&self) -> Vec<String> {
        self.status().await.iter().map(|node| node["condition"].as_str().unwrap().to_owned()).collect()
    }

    async fn raw(&self) -> Raw {
        Raw::at(self.status().await[0]["client_address"].as_str().unwrap())
    }
}

impl Drop for LocalCluster {
    fn drop(&mut self) {
        let mut wipe = Blocking::new(binaries::tool());
        let _ = wipe.env("RINGFENCED", binaries::server()).arg("--directory").arg(self.place()).arg("wipe").output();
    }
}

#[tokio::test]
async fn each_subcommand_does_what_the_help_says() {
    let cluster = LocalCluster::new();
    assert!(cluster.status().await.is_empty());
    cluster.fails(&["kill", "1"], "never started").await;
    cluster.done(&["up", "--free-ports"]).await;
    assert_eq!(cluster.conditions().await, ["running"; 3]);
    cluster.raw().await.put("k", "v").await.unwrap();
    cluster.fails(&["up", "--nodes", "5"], "wipe").await;
    cluster.fails(&["kill", "4"], "no node 4").await;

    cluster.done(&["pause", "2"]).await;
    assert_eq!(cluster.conditions().await, ["running", "paused", "running"]);
    cluster.done(&["resume", "2"]).await;
    cluster.done(&["kill", "3"]).await;
    assert_eq!(cluster.conditions().await, ["running", "running", "stopped"]);
    cluster.fails(&["kill", "3"], "not running").await;
    let first = cluster.status().await[0]["pid"].clone();
    cluster.done(&["up"]).await;
    assert_eq!(cluster.conditions().await, ["running"; 3]);
    assert_eq!(cluster.status().await[0]["pid"], first, "a running node isn't restarted");
    cluster.done(&["restart", "1"]).await;
    assert_ne!(cluster.status().await[0]["pid"], first);

    cluster.done(&["down"]).await;
    assert_eq!(cluster.conditions().await, ["stopped"; 3]);
    cluster.done(&["up"]).await;
    assert_eq!(cluster.raw().await.get("k").await.unwrap().as_deref(), Some("v"), "its data are there again");
    cluster.done(&["wipe"]).await;
    assert!(!cluster.place().exists());
    assert!(cluster.status().await.is_empty());
}

#[tokio::test]
async fn a_command_in_the_wrong_directory_says_where_it_looked() {
    let cluster = LocalCluster::new();
    let whole = cluster.directory.path().canonicalize().unwrap().join("place");
    let warning = format!("There are no nodes in {};", whole.display());
    for command in ["down", "wipe", "status"] {
        let output = cluster.run(&[command]).await;
        assert!(output.status.success() && output.stdout.is_empty(), "{command}: {output:?}");
        assert!(text(&output.stderr).contains(&warning), "{command}: {output:?}");
    }
    for command in ["kill", "pause", "resume", "restart", "logs"] {
        cluster.fails(&[command, "1"], &warning).await;
    }
    cluster.fails(&["roll"], &warning).await;
}

#[tokio::test]
async fn logs_are_shown_and_followed() {
    let cluster = LocalCluster::new();
    // With `--free-ports`, the configuration directory needn't exist. `scripts/bench` relies on
    // that.
    for _ in 0..2 {
        cluster.done(&["--configuration", "nowhere", "up", "--free-ports", "--nodes", "1"]).await;
    }
    assert!(cluster.done(&["logs", "1"]).await.contains("ringfenced is ready"));
    assert_eq!(cluster.done(&["logs", "1", "-n", "1"]).await.lines().count(), 1);

    let mut follower = cluster.command(&["logs", "-f", "1"]).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = printed(&mut follower);
    next_line(&mut lines).await;
    cluster.done(&["restart", "1"]).await;
    // After the restart the node logs "ready" again, so following the log must print that line a
    // second time.
    let mut ready = 0;
    while ready < 2 {
        ready += usize::from(next_line(&mut lines).await.contains("ringfenced is ready"));
    }
    follower.kill().await.unwrap();
    assert_eq!(cluster.conditions().await, ["running"], "the node itself runs on");

    // The reader has closed the pipe, as `head` does.
    for arguments in [["status", "--json"], ["logs", "1"]] {
        let (reader, closed) = std::io::pipe().unwrap();
        drop(reader);
        let unread = cluster.command(&arguments).stdout(closed).stderr(Stdio::piped()).spawn().unwrap();
        let output = within("the command to end", unread.wait_with_output()).await.unwrap();
        assert!(output.status.success() && output.stderr.is_empty(), "{arguments:?}: {output:?}");
    }
}
