//! Cancels the waits and releases the locks that depend on a client or session, when that client or
//! session ends.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;

/// How long a closing client or an exiting program waits for the protected work to stop. If the
/// work takes longer, its lock stays held.
pub const STOP_TIME_MAX: Duration = Duration::from_secs(1);

/// A receiver that is notified when its scope ends. Each wait or lock in the scope keeps a receiver
/// until that wait or lock has finished.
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

    /// Asks all waits and locks in the scope to end, and returns a future that waits for them.
    /// Waits and locks that join the scope later, such as an exit handler's locks, are unaffected.
    pub fn end(&self) -> impl Future<Output = ()> + use<> {
        let joined = std::mem::take(&mut *self.0.lock());
        joined.send_replace(());
        async move { joined.closed().await }
    }
}
