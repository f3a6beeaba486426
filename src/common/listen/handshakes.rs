//! The threads on which a port does its TLS handshakes.
//!
//! Each handshake signs and verifies for up to some milliseconds. After a failure, thousands of
//! clients connect at once. On the server's own workers, renewals would wait behind all of them.

use tokio::runtime::{Builder, Handle, Runtime};

/// Maximum number of a port's threads.
const THREADS_MAX: usize = 4;

/// A port's threads for handshakes. Dropping this value ends them.
#[derive(Default)]
pub struct Threads(Option<Runtime>);

impl Threads {
    pub fn start() -> Self {
        let threads = ringfence_machine::threads::half().min(THREADS_MAX);
        let built = Builder::new_multi_thread().worker_threads(threads).thread_name("handshakes").enable_time().build();
        Self(built.inspect_err(|error| tracing::warn!(%error, "the threads for TLS handshakes can't be started")).ok())
    }

    /// Returns their runtime, or the current one if they weren't started.
    pub fn runtime(&self) -> Handle {
        self.0.as_ref().map_or_else(Handle::current, |runtime| runtime.handle().clone())
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}
