//! Starts a real Ringfence server for each test of an application, and injects faults on demand.
//!
//! ```no_run
//! # async fn example() -> ringfence_client::Result<()> {
//! let server = ringfence_testing::TestServer::start().await;
//! let guard = server.client().lock("orders").acquire().await?;
//! server.lose("orders").await;
//! guard.lost().await;
//! # Ok(())
//! # }
//! ```
//!
//! The kit runs the program that the environment variable `RINGFENCED` names. Without that
//! variable, the kit looks for `ringfenced` in cargo's target directory, and then on `PATH`.
//! Each server is a one-member cluster with a free port and a temporary data directory. The server
//! stops when its [`TestServer`] is dropped, or when the test's process is killed.
//!
//! The kit's methods panic on failure, as assertions do.

#![warn(missing_docs)]

mod process;

use std::time::Duration;

use parking_lot::Mutex;
use ringfence_client::{Client, Error};
use tempfile::TempDir;

use crate::process::Process;

/// The deadline of the kit's own requests. It is long, so that a busy machine doesn't fail a test.
const DEADLINE: Duration = Duration::from_secs(60);

/// A server that belongs to one test.
#[derive(Debug)]
pub struct TestServer {
    /// `None` during an outage. Declared before `directory`, so that the server stops before its
    /// files are deleted.
    process: Mutex<Option<Process>>,
    endpoint: String,
    directory: TempDir,
}

impl TestServer {
    /// Starts a server, and waits until it is ready.
    ///
    /// # Panics
    /// If `ringfenced` isn't found or doesn't start. The message says what to do.
    pub async fn start() -> Self {
        let directory = TempDir::with_prefix("ringfence-test-").expect("a temporary directory can be made");
        let (process, endpoint) = Process::start(directory.path(), "127.0.0.1:0").await;
        Self { process: Mutex::new(Some(process)), endpoint, directory }
    }

    /// The server's `host:port`. It stays the same after an outage.
    pub fn endpoint(&self) -> &str {
        &self.endpoint
    }

    /// Returns a new client of this server. Must be called within a tokio runtime.
    pub fn client(&self) -> Client {
        Client::builder([&self.endpoint]).deadline(DEADLINE).build().expect("the server has a valid address")
    }

    /// Takes a lock or a leadership away from all its holders, as an operator can. A holder notices
    /// through [`LockGuard::lost`](ringfence_client::LockGuard::lost).
    ///
    /// # Panics
    /// If nobody holds the lock, or if called during an outage.
    pub async fn lose(&self, name: impl AsRef<[u8]>) {
        assert!(self.process.lock().is_some(), "a lock can't be taken away during an outage");
        let (name, locks) = (name.as_ref(), self.client().locks());
        let owners = locks.describe(name, 0).await.expect("the server describes the lock").owners;
        let shown = String::from_utf8_lossy(name);
        assert!(!owners.is_empty(), "nobody holds the lock {shown:?}; wait until the code under test has taken it");
        for owner in owners {
            match locks.force_release(name, owner.token).await {
                Ok(_) | Err(Error::NotHeld { .. }) => {}
                Err(error) => panic!("the lock {shown:?} can't be taken away: {error}"),
            }
        }
    }

    /// Kills the server, runs `meanwhile`, and restarts the server with its data. Holders lose
    /// their locks if the outage outlasts their TTL.
    ///
    /// # Panics
    /// If called during another outage, or if the server doesn't start again.
    pub async fn outage<T>(&self, meanwhile: impl Future<Output = T>) -> T {
        drop(self.process.lock().take().expect("the server is already down"));
        let output = meanwhile.await;
        let (process, _) = Process::start(self.directory.path(), &self.endpoint).await;
        *self.process.lock() = Some(process);
        output
    }

    /// Kills the server and restarts it at once. Clients see a failover: connections break, and
    /// locks, waits and watches continue.
    ///
    /// # Panics
    /// As [`TestServer::outage`].
    pub async fn kill_leader(&self) {
        self.outage(async {}).await;
    }
}
