//! The engine, which runs all calls on one background thread.

use std::{
    any::Any,
    io,
    panic::AssertUnwindSafe,
    sync::{Arc, mpsc},
    thread,
    time::Duration,
};

use futures::FutureExt as _;
use nix::sys::signal::{SigSet, SigmaskHow, Signal};
use tokio::{runtime, sync::oneshot, task::AbortHandle};

use crate::{
    arguments::{Arguments, TimeUnit},
    connection::Connections,
    failure::{Failure, Result},
    hold::Hold,
    keeper::{TERMINATED, Work},
    log,
    operations::{self, Context},
    process::PerProcess,
    value::{Handle, Value},
};

/// The runtime that serves one Python process or one Node thread. Dropping the engine releases the
/// locks that its clients hold.
pub struct Engine(PerProcess<Running>);

struct Running {
    runtime: runtime::Handle,
    context: Arc<Context>,
    unit: TimeUnit,
    _stop: oneshot::Sender<()>,
}

impl Engine {
    /// Starts the engine's thread.
    pub fn new(unit: TimeUnit) -> io::Result<Self> {
        let (stop, stopped) = oneshot::channel();
        let (forwarder, log) = log::channel();
        let context = Arc::new(Context { connections: Connections::default(), log });
        // A single-threaded runtime sends a request without waking a second thread.
        let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
        let running = Running { runtime: runtime.handle().clone(), context: context.clone(), unit, _stop: stop };
        spawn_without_signals(move || {
            forwarder.install();
            runtime.block_on(async {
                let _ = stopped.await;
                context.connections.release_all().await;
            });
        })?;
        Ok(Self(PerProcess::new(running)))
    }

    /// Starts an operation. The engine's thread stores the outcome in the returned `Call`, and then
    /// calls `wake`.
    pub fn start(&self, operation: String, arguments: Value, wake: impl FnOnce() + Send + 'static) -> Call {
        let (sender, outcome) = oneshot::channel();
        let task = self.spawn(operation, arguments, move |outcome| {
            if sender.send(outcome).is_ok() {
                wake();
            }
        });
        Call(PerProcess::new(Pending { task, outcome: outcome.into() }))
    }

    /// Runs a short operation, and blocks the calling thread until the operation has finished.
    pub fn run(&self, operation: String, arguments: Value) -> Value {
        // Use std's channel. Tokio's channels panic after a thread's thread-locals are destroyed,
        // as in uWSGI's exit handlers.
        let (sender, outcome) = mpsc::sync_channel(1);
        self.spawn(operation, arguments, move |outcome| drop(sender.send(outcome)));
        outcome.recv().unwrap_or_else(|_| Err(Failure::internal("the engine has stopped"))).into()
    }

    fn spawn(
        &self,
        operation: String,
        arguments: Value,
        finish: impl FnOnce(Result<Value>) + Send + 'static,
    ) -> Option<AbortHandle> {
        let Some(running) = self.0.get() else {
            finish(Err(Failure::forked()));
            return None;
        };
        let (context, unit) = (running.context.clone(), running.unit);
        let work = async move { operations::start(context, &operation, Arguments::new(arguments, unit)?).await };
        let caught = AssertUnwindSafe(work).catch_unwind();
        Some(running.runtime.spawn(caught.map(|outcome| finish(outcome.unwrap_or_else(panicked)))).abort_handle())
    }
}

/// Starts a thread that blocks signals, as do the threads that it starts. Otherwise the kernel
/// would deliver to it each signal that the program has blocked in its own threads.
fn spawn_without_signals(work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    let mut blocked = SigSet::all();
    // A crash must still reach the program's crash reporter.
    for fault in [Signal::SIGBUS, Signal::SIGFPE, Signal::SIGILL, Signal::SIGSEGV, Signal::SIGSYS, Signal::SIGTRAP] {
        blocked.remove(fault);
    }
    // The new thread inherits the mask, so it takes no signal even while it starts.
    let usual = blocked.thread_swap_mask(SigmaskHow::SIG_BLOCK)?;
    let spawned = thread::Builder::new().name("ringfence".to_owned()).spawn(work);
    usual.thread_set_mask()?;
    spawned.map(drop)
}

fn panicked(panic: Box<dyn Any + Send>) -> Result<Value> {
    let message = panic.downcast_ref::<String>().map(String::as_str).or_else(|| panic.downcast_ref().copied());
    Err(Failure::internal(message.unwrap_or("a panic")))
}

/// An operation in flight. Dropping the `Call` cancels the operation and discards the outcome.
pub struct Call(PerProcess<Pending>);

struct Pending {
    task: Option<AbortHandle>,
    outcome: parking_lot::Mutex<oneshot::Receiver<Result<Value>>>,
}

impl Call {
    /// Takes the outcome, if the operation has finished.
    pub fn take(&self) -> Option<Value> {
        match self.0.get() {
            Some(pending) => pending.outcome.lock().try_recv().ok().map(Value::from),
            None => Some(Err(Failure::forked()).into()),
        }
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        self.task.iter().for_each(AbortHandle::abort);
    }
}

/// Checks by the local clock that a lock or session is still held. If it isn't, or is being handed
/// over, the outcome is an error.
pub fn check(handle: &Handle) -> Value {
    handle.require::<Hold>().and_then(|hold| hold.may_go_on()).map(|()| Value::Null).into()
}

/// Records that the work under a lock has made progress. Does nothing for a session.
pub fn progress(handle: &Handle) {
    if let Some(lock) = handle.require::<Hold>().ok().and_then(|hold| hold.lock()) {
        lock.progress();
    }
}

/// Records whether the program is doing work that the lock or session protects; `None` means
/// unknown. When the client closes or the program exits, the lock is released only after that work
/// has ended.
pub fn set_working(handle: &Handle, is_working: Option<bool>) {
    if let Ok(hold) = handle.require::<Hold>() {
        hold.set_work(match is_working {
            Some(true) => Work::Running,
            Some(false) => Work::Idle,
            None => Work::Unknown,
        });
    }
}

/// Starts releasing a lock or session. Unlike an operation, the release can't be cancelled. Does
/// nothing in a forked child.
///
/// `succeeded` is true to mark a `once` job as done, false if any work has failed, and otherwise
/// `None`.
pub fn end(handle: &Handle, succeeded: Option<bool>) {
    if let Ok(hold) = handle.require::<Hold>() {
        hold.release(succeeded);
    }
}

/// Ends a lock as a loss, because the process is about to end. Its work counts as failed.
pub fn terminate(handle: &Handle) {
    if let Ok(hold) = handle.require::<Hold>() {
        hold.report_failure();
        hold.lose(TERMINATED);
    }
}

/// Checks by the local clock whether a lock was lost. A release or a hand-over is no loss.
pub fn is_lost(handle: &Handle) -> bool {
    handle.require::<Hold>().is_ok_and(|hold| hold.is_lost())
}

/// How much longer a lock is certainly held, even without a further renewal.
pub fn remaining(handle: &Handle) -> Duration {
    handle.require::<Hold>().ok().and_then(|hold| hold.lock()).map_or(Duration::ZERO, |lock| lock.remaining())
}
