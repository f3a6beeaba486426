//! The thread that renews and closes sessions, so that an application's blocking call costs no
//! lease. All clients of a process share it, and it ends after their last cleanup.

use std::{
    io,
    sync::{Arc, Weak, mpsc},
};

use parking_lot::Mutex;
use tokio::{
    runtime::{Builder, Handle},
    sync::oneshot,
};

use crate::wire::Traces;

static RUNNING: Mutex<Weak<LeaseThread>> = Mutex::new(Weak::new());

struct LeaseThread {
    runtime: Handle,
    /// A forked child doesn't inherit the thread.
    process: u32,
    /// Dropping this ends the thread.
    _in_use: oneshot::Sender<()>,
}

/// Runs a task on the thread, and starts the thread if necessary.
pub(super) fn spawn(task: impl Future<Output = ()> + Send + 'static) -> io::Result<()> {
    let mut running = RUNNING.lock();
    let thread = match running.upgrade() {
        Some(thread) if thread.process == std::process::id() => thread,
        _ => Arc::new(start()?),
    };
    *running = Arc::downgrade(&thread);
    thread.runtime.clone().spawn(async move {
        task.await;
        drop(thread);
    });
    Ok(())
}

fn start() -> io::Result<LeaseThread> {
    let (_in_use, unused) = oneshot::channel();
    let (started, outcome) = mpsc::channel();
    // The new thread builds the runtime, because the caller's task must not drop one.
    let run = move || match Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => {
            Traces::skip_this_thread();
            drop(started.send(Ok(runtime.handle().clone())));
            let _ = runtime.block_on(unused);
        }
        Err(error) => drop(started.send(Err(error))),
    };
    std::thread::Builder::new().name("ringfence-lease".to_owned()).spawn(run)?;
    let runtime = outcome.recv().map_err(io::Error::other)??;
    Ok(LeaseThread { runtime, process: std::process::id(), _in_use })
}
