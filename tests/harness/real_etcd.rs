//! An etcd, for stories that lead there and back.

use std::{
    path::{Path, PathBuf},
    process::{Command, Output, Stdio},
    sync::LazyLock,
};

use tokio::process::Child;
use tonic::transport::{Channel, Endpoint};

use super::{raw::text, wait::until};

/// Debian's packages of etcd.
const PACKAGES: [&str; 2] = ["etcd-server", "etcd-client"];

/// The programs of an etcd.
#[derive(Debug)]
pub struct Programs {
    server: PathBuf,
    client: PathBuf,
    /// The program that restores snapshots: the client itself before etcd 3.5.
    restores: PathBuf,
}

static PROGRAMS: LazyLock<Option<Programs>> = LazyLock::new(|| {
    let path = std::env::var_os("PATH").unwrap_or_default();
    Programs::within(std::env::split_paths(&path)).or_else(unpack)
});

impl Programs {
    /// The programs that are installed, or else Debian's, unpacked beside the tests. `None` where
    /// there are neither: the story says then that it is skipped.
    #[must_use]
    pub fn find() -> Option<&'static Self> {
        if PROGRAMS.is_none() {
            println!("skipped: there is no etcd here, and apt-get can't download it");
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

    /// Makes a data directory of a snapshot.
    ///
    /// # Panics
    /// If the snapshot isn't taken.
    pub fn restore(&self, snapshot: &Path, data: &Path) {
        let path = |path: &Path| path.display().to_string();
        for arguments in [vec!["status"], vec!["restore", "--data-dir", &path(data)]] {
            let done = run(&self.restores, &[&["snapshot"], &arguments[..], &[&path(snapshot)]].concat());
            assert!(done.status.success(), "{arguments:?}: {done:?}");
        }
    }

    /// Starts a server of its own, and waits until it answers.
    ///
    /// # Panics
    /// If it can't be started.
    pub async fn start(&self, data: &Path, arguments: &[&str]) -> RealEtcd {
        let address = || {
            let listener = std::net::TcpListener::bind("127.0.0.1:0").and_then(|listener| listener.local_addr());
            format!("http://{}", listener.expect("a free port"))
        };
        let (client, peer) = (address(), address());
        let mut command = tokio::process::Command::new(&self.server);
        for (flag, address) in [("client", &client), ("peer", &peer)] {
            command.arg(format!("--listen-{flag}-urls={address}"));
        }
        command.args([format!("--advertise-client-urls={client}"), format!("--initial-advertise-peer-urls={peer}")]);
        command.arg(format!("--initial-cluster=default={peer}")).arg("--data-dir").arg(data).args(arguments);
        let process = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true);
        let process = process.spawn().unwrap_or_else(|error| panic!("{}: {error}", self.server.display()));
        let etcd = RealEtcd { process, endpoint: client };
        until("etcd to lead", async || {
            let status = self.client(&["--endpoints", &etcd.endpoint, "endpoint", "status"]);
            let said = text(&status.stderr);
            // It may want a login for that.
            if status.status.success() || said.contains("user name is empty") { Ok(()) } else { Err(said) }
        })
        .await;
        etcd
    }
}

/// An etcd that runs, and ends with this value.
#[derive(Debug)]
pub struct RealEtcd {
    process: Child,
    /// Of its clients.
    pub endpoint: String,
}

impl RealEtcd {
    /// A connection to it.
    ///
    /// # Panics
    /// If there is none.
    pub async fn connect(&self) -> Channel {
        let endpoint = Endpoint::from_shared(self.endpoint.clone()).expect("an endpoint");
        endpoint.connect().await.unwrap_or_else(|error| panic!("{error}"))
    }

    /// Ends it.
    ///
    /// # Panics
    /// If it goes on.
    pub async fn stop(mut self) {
        self.process.kill().await.unwrap_or_else(|error| panic!("{error}"));
    }
}

fn run(program: &Path, arguments: &[&str]) -> Output {
    let done = Command::new(program).env("ETCDCTL_API", "3").args(arguments).stdin(Stdio::null()).output();
    done.unwrap_or_else(|error| panic!("{}: {error}", program.display()))
}

/// Unpacks Debian's packages without installing them, which would start a server.
fn unpack() -> Option<Programs> {
    // <target>/<profile>/deps/<test>
    let target = std::env::current_exe().ok()?.ancestors().nth(3)?.join("tools/etcd");
    let binaries = || Programs::within([target.join("usr/bin")].into_iter());
    if let Some(there) = binaries() {
        return Some(there);
    }
    std::fs::create_dir_all(&target).ok()?;
    let packages = PACKAGES.join(" ");
    let script = format!("apt-get -qq download {packages} && for package in *.deb; do dpkg -x \"$package\" .; done");
    let done = Command::new("sh").args(["-ec", &script]).current_dir(&target).stdin(Stdio::null()).output().ok()?;
    binaries().filter(|_| done.status.success())
}
