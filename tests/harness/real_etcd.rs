//! Runs a real etcd, for tests that migrate data from and to it.

use std::{
    path::{Path, PathBuf},
    process::{Command, Output, Stdio},
    sync::LazyLock,
};

use ringfence_cluster::ports::{self, ReservedPort};
use tokio::process::Child;
use tonic::transport::{Channel, Endpoint};

use super::{raw::text, skip::skip, wait::until};

/// The paths of etcd's programs.
#[derive(Debug)]
pub struct Programs {
    server: PathBuf,
    client: PathBuf,
    /// The program that restores snapshots. Before etcd 3.5, that is the client itself.
    restores: PathBuf,
}

static PROGRAMS: LazyLock<Option<Programs>> = LazyLock::new(|| {
    let path = std::env::var_os("PATH").unwrap_or_default();
    Programs::within(std::env::split_paths(&path))
});

impl Programs {
    /// Finds the programs on `PATH`. If one is missing, reports the test as skipped.
    #[must_use]
    pub fn find() -> Option<&'static Self> {
        if PROGRAMS.is_none() {
            skip("needs etcd and etcdctl");
        }
        PROGRAMS.as_ref()
    }

    fn within(directories: impl Iterator<Item = PathBuf>) -> Option<Self> {
        let directories: Vec<PathBuf> = directories.collect();
        let find = |name: &str| directories.iter().map(|directory| directory.join(name)).find(|file| file.is_file());
        let client = find("etcdctl")?;
        Some(Self { server: find("etcd")?, restores: find("etcdutl").unwrap_or_else(|| client.clone()), client })
    }

    /// Runs the client with these arguments.
    ///
    /// # Panics
    /// If it can't be run.
    #[must_use]
    pub fn client(&self, arguments: &[&str]) -> Output {
        run(&self.client, arguments)
    }

    /// Restores a snapshot into a data directory.
    ///
    /// # Panics
    /// If etcd refuses the snapshot.
    pub fn restore(&self, snapshot: &Path, data: &Path) {
        let path = |path: &Path| path.display().to_string();
        for arguments in [vec!["status"], vec!["restore", "--data-dir", &path(data)]] {
            let done = run(&self.restores, &[&["snapshot"], &arguments[..], &[&path(snapshot)]].concat());
            assert!(done.status.success(), "{arguments:?}: {done:?}");
        }
    }

    /// Starts a single etcd server, and waits until it answers.
    ///
    /// # Panics
    /// If it can't be started.
    pub async fn start(&self, data: &Path, arguments: &[&str]) -> RealEtcd {
        let ports = ports::reserve(2).expect("two free ports");
        let [client, peer] = [0, 1].map(|index| format!("http://127.0.0.1:{}", ports[index].number()));
        let mut command = tokio::process::Command::new(&self.server);
        for (flag, address) in [("client", &client), ("peer", &peer)] {
            command.arg(format!("--listen-{flag}-urls={address}"));
        }
        command.args([format!("--advertise-client-urls={client}"), format!("--initial-advertise-peer-urls={peer}")]);
        command.arg(format!("--initial-cluster=default={peer}")).arg("--data-dir").arg(data).args(arguments);
        let process = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true);
        let process = process.spawn().unwrap_or_else(|error| panic!("{}: {error}", self.server.display()));
        let etcd = RealEtcd { process, endpoint: client, _ports: ports };
        until("etcd to lead", async || {
            let status = self.client(&["--endpoints", &etcd.endpoint, "endpoint", "status"]);
            let said = text(&status.stderr);
            // With authentication enabled, this refusal also shows that etcd is up.
            if status.status.success() || said.contains("user name is empty") { Ok(()) } else { Err(said) }
        })
        .await;
        etcd
    }
}

/// A running etcd, which is killed on drop.
#[derive(Debug)]
pub struct RealEtcd {
    process: Child,
    _ports: Vec<ReservedPort>,
    /// The server's client URL.
    pub endpoint: String,
}

impl RealEtcd {
    /// Opens a connection to the server.
    ///
    /// # Panics
    /// If it can't connect.
    pub async fn connect(&self) -> Channel {
        let endpoint = Endpoint::from_shared(self.endpoint.clone()).expect("an endpoint");
        endpoint.connect().await.unwrap_or_else(|error| panic!("{error}"))
    }

    /// Kills the server.
    ///
    /// # Panics
    /// If that fails.
    pub async fn stop(mut self) {
        self.process.kill().await.unwrap_or_else(|error| panic!("{error}"));
    }
}

fn run(program: &Path, arguments: &[&str]) -> Output {
    let done = Command::new(program).env("ETCDCTL_API", "3").args(arguments).stdin(Stdio::null()).output();
    done.unwrap_or_else(|error| panic!("{}: {error}", program.display()))
}
