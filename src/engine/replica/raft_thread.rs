//! The thread for Raft, the peers' links and the proposer, in a server with several workers.
//!
//! An entry passes through a dozen of their tasks. Among the workers, each step would wake another
//! thread. With one worker, and in the simulation, they run beside all other tasks.
//!
//! With three workers, this saves 30 % of the system calls of an entry in an unoptimised build.

use std::{future::poll_fn, io, pin::pin, sync::OnceLock};

use tokio::{
    runtime::{Builder, Handle, Runtime},
    task::JoinHandle,
};

static THREAD: OnceLock<Handle> = OnceLock::new();

/// Starts the thread, which ends with the returned runtime. Call it once, before any member starts.
///
/// # Errors
/// If the system refuses a thread.
pub fn start() -> io::Result<Runtime> {
    let runtime = Builder::new_multi_thread().worker_threads(1).thread_name("raft").enable_all().build()?;
    assert!(THREAD.set(runtime.handle().clone()).is_ok(), "Raft's thread is started twice");
    Ok(runtime)
}

/// Like [`spawn`](crate::spawn()), but on Raft's thread.
#[track_caller]
pub fn spawn<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    let _entered = THREAD.get().map(Handle::enter);
    crate::spawn(work)
}

/// Awaits `work` here, and gives its tasks, timers and sockets to Raft's thread.
pub async fn adopt<T>(work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    poll_fn(|context| {
        let _entered = THREAD.get().map(Handle::enter);
        work.as_mut().poll(context)
    })
    .await
}
