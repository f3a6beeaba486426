//! The environment in which the workload runs: the server processes, the client machines, and what
//! the watcher has observed about the servers.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
};

use ringfence_simulation::{
    history::{ClientId, Recorder, Server, Time, term},
    schedule::Happening,
    testbed::Processes,
};
use tokio::{runtime::Handle, sync::mpsc};

use crate::{machines, servers::Servers};

type Listener = mpsc::UnboundedSender<(Time, Server, Happening)>;

/// The servers, clients and watcher of one round.
#[derive(Debug)]
pub struct Field {
    /// The servers.
    pub servers: Servers,
    /// The recorder of the history.
    pub recorder: Recorder,
    /// The machine on which each client's tasks run.
    pub clients: BTreeMap<ClientId, machines::Machine>,
    /// The machine for the watcher's tasks. No fault cuts it off.
    pub watcher: machines::Machine,
    endpoints: BTreeMap<u64, String>,
    /// The newest term that was seen, and its leader.
    led: Mutex<(u64, Option<Server>)>,
    told_up_to: AtomicU64,
    listeners: Mutex<Vec<Listener>>,
}

impl Field {
    /// Creates the environment from these servers, clients and watcher.
    #[must_use]
    pub fn new(
        servers: Servers,
        recorder: Recorder,
        clients: BTreeMap<ClientId, machines::Machine>,
        watcher: machines::Machine,
    ) -> Arc<Self> {
        Arc::new(Self {
            endpoints: servers.endpoints(),
            servers,
            recorder,
            clients,
            watcher,
            led: Mutex::default(),
            told_up_to: AtomicU64::new(0),
            listeners: Mutex::default(),
        })
    }

    /// Stops all client machines and the watcher's machine, and ends their tasks.
    pub fn end(&self) {
        self.clients.values().chain([&self.watcher]).for_each(machines::Machine::end);
    }

    /// Records that a server reports itself as leader in this term.
    pub fn leads(&self, server: Server, raft: u64) {
        let this = term(raft, server);
        self.recorder.leads(server, this);
        let news = {
            let mut led = self.led.lock().unwrap_or_else(PoisonError::into_inner);
            let news = this > led.0;
            if news {
                *led = (this, Some(server));
            }
            news
        };
        if news {
            self.happened(server, Happening::Led);
        }
    }

    /// Tells the listeners about an event at a server.
    pub fn happened(&self, server: Server, happening: Happening) {
        let now = self.recorder.now();
        let mut listeners = self.listeners.lock().unwrap_or_else(PoisonError::into_inner);
        listeners.retain(|listener| listener.send((now, server, happening)).is_ok());
    }

    /// Records that the log's watchers have received everything up to this revision.
    pub fn told(&self, revision: u64) {
        self.told_up_to.fetch_max(revision, Ordering::Relaxed);
    }
}

impl Processes for Field {
    fn servers(&self) -> Vec<Server> {
        self.servers.ids()
    }

    fn clients(&self) -> Vec<ClientId> {
        self.clients.keys().copied().collect()
    }

    fn endpoint(&self, server: Server) -> String {
        self.endpoints.get(&server).cloned().unwrap_or_default()
    }

    fn is_up(&self, server: Server) -> bool {
        self.servers.is_up(server)
    }

    fn leader(&self) -> Option<Server> {
        self.led.lock().unwrap_or_else(PoisonError::into_inner).1
    }

    fn machine(&self, client: ClientId) -> Option<Handle> {
        self.clients.get(&client).map(|machine| machine.handle().clone())
    }

    fn on_happening(&self) -> mpsc::UnboundedReceiver<(Time, Server, Happening)> {
        let (sender, receiver) = mpsc::unbounded_channel();
        self.listeners.lock().unwrap_or_else(PoisonError::into_inner).push(sender);
        receiver
    }

    fn told_up_to(&self) -> u64 {
        self.told_up_to.load(Ordering::Relaxed)
    }
}
