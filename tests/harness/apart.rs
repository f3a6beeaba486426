//! A client with a runtime of its own, which can be killed like a process.

use std::thread::{self, JoinHandle};

use ringfence_client::{Client, ClientBuilder};
use tokio::{runtime, sync::oneshot};

/// A running client. Dropping it kills the client: its connections close, and its sessions are left
/// to expire.
#[derive(Debug)]
pub struct Apart(Option<(oneshot::Sender<()>, JoinHandle<()>)>);

impl Apart {
    /// Runs `start` on a new thread, and keeps the value that `start` returns alive on that thread.
    ///
    /// # Panics
    /// The new thread panics if the runtime or the client can't be built.
    pub fn start<T>(builder: ClientBuilder, start: impl AsyncFnOnce(Client) -> T + Send + 'static) -> Self {
        let (alive, killed) = oneshot::channel();
        // The thread for leases would outlive the runtime, and close the dead client's sessions.
        let builder = builder.without_lease_thread();
        let thread = thread::spawn(move || {
            let live = async {
                let _kept = start(builder.build().expect("a client")).await;
                std::future::pending::<()>().await;
            };
            runtime::Builder::new_current_thread().enable_all().build().expect("a runtime").block_on(async {
                tokio::select! {
                    _ = killed => {}
                    () = live => {}
                }
            });
        });
        Self(Some((alive, thread)))
    }
}

impl Drop for Apart {
    fn drop(&mut self) {
        if let Some((alive, thread)) = self.0.take() {
            drop(alive);
            let _ = thread.join();
        }
    }
}
