//! Lets a client or a session end the waits and locks that depend on it.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;

/// How long a close or an exit waits for work to stop. Work that takes longer keeps its lock.
pub const STOP_TIME_MAX: Duration = Duration::from_secs(1);

/// Changes when its scope ends. A wait or a lock drops it when it is over.
pub type Ending = watch::Receiver<()>;

#[derive(Default)]
pub struct Scope(Mutex<watch::Sender<()>>);

impl Scope {
    pub fn join(&self) -> Ending {
        self.0.lock().subscribe()
    }

    /// Waits until all that have joined are over, without telling them to end.
    pub async fn emptied(&self) {
        let joined = self.0.lock().clone();
        joined.closed().await;
    }

    /// Tells all that have joined to end. The future waits until they have. Those that join later,
    /// such as an exit handler's locks, are unaffected.
    pub fn end(&self) -> impl Future<Output = ()> + use<> {
        let joined = std::mem::take(&mut *self.0.lock());
        joined.send_replace(());
        async move { joined.closed().await }
    }
}
