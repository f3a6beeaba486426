//! Runs `ringfence`, the command line.

use std::{
    path::Path,
    process::{Output, Stdio},
};

use ringfence_cluster::{Node, certs};
use serde_json::Value;
use tokio::{
    io::{AsyncBufReadExt, BufReader, Lines},
    process::{Child, ChildStdout, Command},
};

use super::{
    TestCluster, binaries,
    raw::text,
    wait::{poll, until, within},
};

/// A program's standard output, line by line.
pub type Printed = Lines<BufReader<ChildStdout>>;

/// Runs the `ringfence` command against one cluster.
#[derive(Debug)]
pub struct Cli {
    endpoints: String,
    environment: Vec<(&'static str, String)>,
}

impl Cli {
    /// Targets all nodes of a cluster, with the client certificate if the cluster has TLS.
    #[must_use]
    pub fn of(test_cluster: &TestCluster) -> Self {
        let mut environment = Vec::new();
        if test_cluster.has_tls() {
            let own = certs::of_name(&test_cluster.certs(), "client");
            let files = [test_cluster.certs().join("ca.pem"), own.cert, own.key];
            let names = ["RINGFENCE_CACERT", "RINGFENCE_CERT", "RINGFENCE_CERT_KEY"];
            environment.extend(names.into_iter().zip(files).map(|(name, path)| (name, path.display().to_string())));
        }
        Self { endpoints: test_cluster.endpoints().join(","), environment }
    }

    /// Starts a cluster of this many nodes, and targets it.
    pub async fn with_cluster(nodes: usize) -> (TestCluster, Self) {
        let cluster = TestCluster::start(nodes).await;
        let cli = Self::of(&cluster);
        (cluster, cli)
    }

    /// Targets these endpoints, without TLS.
    #[must_use]
    pub fn plain(endpoints: &str) -> Self {
        Self { endpoints: endpoints.to_owned(), environment: Vec::new() }
    }

    /// Gives the command line its own home directory, where it saves its tokens.
    #[must_use]
    pub fn at_home(mut self, home: &Path) -> Self {
        self.environment.push(("HOME", home.display().to_string()));
        self.environment.push(("XDG_CONFIG_HOME", String::new()));
        self
    }

    /// Builds a command without starting it.
    #[must_use]
    pub fn command(&self, arguments: &[&str]) -> Command {
        self.program(binaries::cli(), arguments)
    }

    /// Like [`Cli::command`], for another program that calls `ringfence`, such as a shell.
    pub fn program(&self, program: impl AsRef<Path>, arguments: &[&str]) -> Command {
        let mut command = binaries::command(program.as_ref());
        command.env("RINGFENCE_ENDPOINTS", &self.endpoints).envs(self.environment.iter().cloned());
        command.args(arguments).stdin(Stdio::null()).kill_on_drop(true);
        command
    }

    /// Runs a command until it exits.
    ///
    /// # Panics
    /// If it doesn't exit by itself.
    pub async fn run(&self, arguments: &[&str]) -> Output {
        within("the command line to end", self.command(arguments).output()).await.unwrap()
    }

    /// Runs a command that must succeed, and returns its output.
    ///
    /// # Panics
    /// If it fails.
    pub async fn text(&self, arguments: &[&str]) -> String {
        let output = self.run(arguments).await;
        assert!(output.status.success(), "{arguments:?}: {output:?}");
        text(&output.stdout)
    }

    /// Runs a command with `--json`, and returns the printed objects.
    ///
    /// # Panics
    /// If it fails, or prints anything other than JSON.
    pub async fn objects(&self, arguments: &[&str]) -> Vec<Value> {
        let text = self.text(&[&["--json"], arguments].concat()).await;
        text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    /// Runs a command with `--json`, and returns the only printed object.
    ///
    /// # Panics
    /// If it fails, or doesn't print exactly one object.
    pub async fn object(&self, arguments: &[&str]) -> Value {
        let mut objects = self.objects(arguments).await;
        assert_eq!(objects.len(), 1, "{arguments:?}: {objects:?}");
        objects.remove(0)
    }

    /// Runs a command that must fail with this exit code, and returns its JSON error.
    ///
    /// # Panics
    /// If it exits with another code.
    pub async fn fails(&self, code: i32, arguments: &[&str]) -> Value {
        let output = self.run(&[&["--json"], arguments].concat()).await;
        assert_eq!(output.status.code(), Some(code), "{arguments:?}: {output:?}");
        json_error(&output)
    }

    /// Starts a long-running command with `--json`, and returns its output as lines.
    ///
    /// # Panics
    /// If it can't be started.
    pub fn start(&self, arguments: &[&str]) -> (Child, Printed) {
        let mut child = self.command(&[&["--json"], arguments].concat()).stdout(Stdio::piped()).spawn().unwrap();
        let lines = printed(&mut child);
        (child, lines)
    }

    /// Repeats a command until it succeeds.
    pub async fn until_succeeds(&self, arguments: &[&str]) {
        poll(&arguments.join(" "), async || self.run(arguments).await, |output| output.status.success()).await;
    }

    /// Repeats a command until the object that it prints satisfies `holds`.
    pub async fn until_prints(&self, arguments: &[&str], holds: impl Fn(&Value) -> bool) {
        poll(&arguments.join(" "), async || self.object(arguments).await, holds).await;
    }

    /// Adds a node to the cluster as a learner.
    pub async fn add_learner(&self, node: &Node) {
        let id = node.id().to_string();
        self.text(&["cluster", "add", &id, "--client", node.client_address(), "--peer", node.peer_address()]).await;
    }

    /// Waits until only a founder's settings keep a learner from its promotion, and then forces
    /// that.
    pub async fn promote_unsafely(&self, id: u64) {
        let promote = ["--json", "cluster", "promote", &id.to_string()];
        let is_refused = async || {
            let output = self.run(&promote).await;
            assert!(!output.status.success(), "the cluster has outgrown its founder: {output:?}");
            if json_error(&output)["error"] == "UNSAFE_FOUNDING" { Ok(()) } else { Err(output) }
        };
        until("the learner to catch up", is_refused).await;
        self.until_succeeds(&[&promote[1..], &["--force"]].concat()).await;
    }
}

/// Takes a program's standard output, which must be a pipe.
pub fn printed(child: &mut Child) -> Printed {
    BufReader::new(child.stdout.take().unwrap()).lines()
}

/// The error that a command with `--json` printed last, or null.
#[must_use]
pub fn json_error(output: &Output) -> Value {
    text(&output.stderr).lines().last().and_then(|line| serde_json::from_str(line).ok()).unwrap_or(Value::Null)
}

/// The next line that a program prints. Panics if it prints none.
pub async fn next_line(lines: &mut Printed) -> String {
    within("a line", lines.next_line()).await.unwrap().expect("a further line")
}

/// The next object that a program prints.
///
/// # Panics
/// If it prints none.
pub async fn next(lines: &mut Printed) -> Value {
    let line = next_line(lines).await;
    serde_json::from_str(&line).unwrap_or_else(|error| panic!("{error} in {line}"))
}
