//! The testbed for real processes. The workload can observe them only from outside.

use std::{fmt, ops::Deref, sync::Arc, time::Duration};

use ringfence_client::{Client, Lock, Session};
use ringfence_probes::hooks::Happening;
use tokio::{runtime::Handle, sync::mpsc};

use crate::history::{ClientId, Mode, Recorder, Server, Time};

pub type JoinHandle<T> = tokio::task::JoinHandle<T>;

/// Servers that run as processes, and machines for clients.
pub trait Processes: Send + Sync {
    /// All servers, up or down.
    fn servers(&self) -> Vec<Server>;
    /// Numbers of the clients' machines.
    fn clients(&self) -> Vec<ClientId>;
    /// Returns a server's client URL.
    fn endpoint(&self, server: Server) -> String;
    /// Returns true if the server's process runs or is paused.
    fn is_up(&self, server: Server) -> bool;
    /// The last known leader.
    fn leader(&self) -> Option<Server>;
    /// Returns the runtime of a client's machine, or `None` if there is no such machine.
    fn machine(&self, client: ClientId) -> Option<Handle>;
    /// Subscribes to the servers' observed events, each with its time and server.
    fn on_happening(&self) -> mpsc::UnboundedReceiver<(Time, Server, Happening)>;
    /// A watch on all keys reconstructs the log. Returns the newest revision that this watch has
    /// received. Later revisions must not be compacted yet.
    fn told_up_to(&self) -> u64;
}

/// The workload's handle to the processes. All clones refer to the same processes.
#[derive(Clone)]
pub struct Testbed {
    processes: Arc<dyn Processes>,
    recorder: Recorder,
}

impl Deref for Testbed {
    type Target = dyn Processes;

    fn deref(&self) -> &Self::Target {
        &*self.processes
    }
}

impl fmt::Debug for Testbed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Testbed")
    }
}

impl Testbed {
    #[must_use]
    pub fn new(processes: Arc<dyn Processes>, recorder: Recorder) -> Self {
        Self { processes, recorder }
    }

    #[must_use]
    pub fn recorder(&self) -> &Recorder {
        &self.recorder
    }

    /// Returns false, since no server leaves this cluster.
    #[must_use]
    pub fn is_retired(&self, _: Server) -> bool {
        false
    }

    /// Creates a client that knows these servers. Create and use the client only in a task that
    /// runs on a client machine.
    pub fn client(&self, servers: &[Server], deadline: Duration) -> Result<Client, String> {
        let endpoints = servers.iter().map(|server| self.processes.endpoint(*server));
        // The shared thread would renew from another network namespace than the caller's.
        Client::builder(endpoints).deadline(deadline).without_lease_thread().build().map_err(|error| error.to_string())
    }

    /// Spawns `work` on a client's machine.
    ///
    /// # Panics
    /// If there is no such machine.
    #[track_caller]
    pub fn spawn_on_client<F>(&self, machine: ClientId, work: F) -> JoinHandle<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        let Some(handle) = self.processes.machine(machine) else { panic!("there is no client machine {machine}") };
        handle.spawn(work)
    }
}

/// Returns false, since a real client can't abandon a single session.
pub(crate) fn abandon(_: &Session) -> bool {
    false
}

/// Returns the newest revision that may be compacted, but no more than `revision`. A revision may
/// be compacted only after the watch that reconstructs the log has received it.
pub(crate) fn forgettable(testbed: &Testbed, revision: u64) -> u64 {
    revision.min(testbed.processes.told_up_to())
}

/// Records a session's last acknowledged renewal, inferred from its remaining lease.
///
/// This function records the client's TTL, which is shorter than the server's to allow for clock
/// drift. When the shorter TTL has passed, the client closes the session itself, and the checkers
/// can't distinguish that from an expiry.
pub(crate) fn record_last_renewal(recorder: &Recorder, session: &Session) {
    let now = Duration::from_nanos(recorder.now());
    let left = session.remaining();
    if left.is_zero() {
        return;
    }
    let ttl = session.ttl();
    let counted = ttl.saturating_sub((ttl / 100).max(Duration::from_millis(5)));
    let sent = (now + left).saturating_sub(counted);
    let counted_ms = u64::try_from(counted.as_millis()).unwrap_or(u64::MAX);
    recorder.renewed(session.id(), counted_ms, u64::try_from(sent.as_nanos()).unwrap_or(u64::MAX));
}

/// Stores the lock's mode in the claim's value, since watches don't report modes.
pub(crate) fn marked(lock: Lock, mode: Mode) -> Lock {
    lock.value(mode.to_string())
}
