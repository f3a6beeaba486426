//! Lets a client or a session end the waits and locks that depend on it.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;

/// How long closing a client or exiting waits for work to stop. Work that takes longer keeps its
/// lock.
pub const STOP_TIME_MAX: Duration = Duration::from_secs(1);

/// A receiver that is notified when its scope ends. A wait or a lock holds one, and drops it when
/// it has finished.
pub type Ending = watch::Receiver<()>;

#[derive(Default)]
pub struct Scope(Mutex<watch::Sender<()>>);

impl Scope {
    pub fn join(&self) -> Ending {
        self.0.lock().subscribe()
    }

    /// Waits until all waits and locks in the scope have finished, without asking them to end.
    pub async fn emptied(&self) {
        let joined = self.0.lock().clone();
        joined.closed().await;
    }

    /// Asks all waits and locks in the scope to end, and returns a future that waits for them. Any
    /// that join later, such as an exit handler's locks, are unaffected.
    pub fn end(&self) -> impl Future<Output = ()> + use<> {
        let joined = std::mem::take(&mut *self.0.lock());
        joined.send_replace(());
        async move { joined.closed().await }
    }
}
