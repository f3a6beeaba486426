//! Simulated client machines. Each machine is a thread that runs all tasks of one client. If the
//! run uses private networks, each machine has its own network namespace.

use std::{
    fs::File,
    io,
    os::fd::AsFd,
    path::Path,
    sync::{Arc, Condvar, Mutex, PoisonError, mpsc},
    thread,
    time::Duration,
};

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use tokio::{
    runtime::{Builder, Handle},
    sync::oneshot,
};

/// How long a machine's tasks may take to end.
const END_MAX: Duration = Duration::from_secs(2);
/// A frozen machine continues after this long, even if nothing thaws it.
const FROZEN_MAX: Duration = Duration::from_secs(120);

/// A machine, which runs until it is ended or dropped.
#[derive(Debug)]
pub struct Machine {
    handle: Handle,
    freezer: Arc<Freezer>,
    running: Mutex<Option<Running>>,
}

#[derive(Debug)]
struct Running {
    end: oneshot::Sender<()>,
    thread: thread::JoinHandle<()>,
}

/// Blocks the machine's thread while it is frozen.
#[derive(Debug, Default)]
struct Freezer {
    frozen: Mutex<bool>,
    thawed: Condvar,
}

impl Machine {
    /// Starts a machine in the network namespace at `network`, or in the caller's namespace if
    /// `network` is `None`.
    ///
    /// # Errors
    /// If the namespace doesn't exist, or the thread can't be started.
    pub fn start(name: &str, network: Option<&Path>) -> io::Result<Self> {
        let network = network.map(File::open).transpose()?;
        let (end, ended) = oneshot::channel();
        let (sender, receiver) = mpsc::channel();
        let work = move || {
            if let Some(network) = network
                && let Err(error) = move_into_link_name_space(network.as_fd(), Some(LinkNameSpaceType::Network))
            {
                drop(sender.send(Err(io::Error::from(error))));
                return;
            }
            let runtime = match Builder::new_current_thread().enable_all().build() {
                Ok(runtime) => runtime,
                Err(error) => return drop(sender.send(Err(error))),
            };
            drop(sender.send(Ok(runtime.handle().clone())));
            drop(runtime.block_on(ended));
            runtime.shutdown_timeout(END_MAX);
        };
        let thread = thread::Builder::new().name(name.to_owned()).spawn(work)?;
        let handle = receiver.recv().map_err(|_| io::Error::other("the machine's thread ended at once"))??;
        Ok(Self { handle, freezer: Arc::default(), running: Mutex::new(Some(Running { end, thread })) })
    }

    /// The runtime that runs the machine's tasks.
    #[must_use]
    pub fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Blocks all of the machine's tasks. Returns false if the machine was already frozen.
    pub fn freeze(&self) -> bool {
        let before = std::mem::replace(&mut *self.freezer.frozen.lock().unwrap_or_else(PoisonError::into_inner), true);
        if !before {
            let freezer = self.freezer.clone();
            self.handle.spawn(async move { freezer.hold() });
        }
        !before
    }

    /// Lets the machine's tasks continue. Returns whether the machine was frozen.
    pub fn thaw(&self) -> bool {
        let before = std::mem::replace(&mut *self.freezer.frozen.lock().unwrap_or_else(PoisonError::into_inner), false);
        self.freezer.thawed.notify_all();
        before
    }

    /// Stops the machine, and ends all its tasks.
    pub fn end(&self) {
        self.thaw();
        let Some(running) = self.running.lock().unwrap_or_else(PoisonError::into_inner).take() else { return };
        // Ignore a send error: the machine's thread may have ended already.
        let _ = running.end.send(());
        // The last reference to the machine may be dropped by one of the machine's own tasks. Skip
        // the join in that case, because a thread can't join itself.
        if running.thread.thread().id() != thread::current().id() {
            // Joining fails only if the thread has panicked, and the panic's message has already
            // been printed.
            drop(running.thread.join());
        }
    }
}

impl Freezer {
    fn hold(&self) {
        let frozen = self.frozen.lock().unwrap_or_else(PoisonError::into_inner);
        drop(self.thawed.wait_timeout_while(frozen, FROZEN_MAX, |frozen| *frozen));
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        self.end();
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    #[test]
    fn a_frozen_machine_does_nothing_until_it_thaws() {
        let machine = Machine::start("machine", None).expect("a thread");
        assert!(machine.freeze());
        assert!(!machine.freeze());
        let (sender, receiver) = mpsc::channel();
        machine.handle().spawn(async move { sender.send(Instant::now()) });
        thread::sleep(Duration::from_millis(50));
        assert!(receiver.try_recv().is_err(), "it did something");
        machine.thaw();
        assert!(receiver.recv_timeout(Duration::from_secs(5)).is_ok());
    }
}
