//! Starts background tasks.

use std::pin::Pin;

use tokio::task::JoinHandle;

/// Like `tokio::spawn`, but boxes `work`, so that rustc doesn't compile tokio's task code again for
/// each caller. A task that runs for every request should save that allocation, and call tokio.
#[track_caller]
pub fn spawn<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn(Box::pin(work) as Pin<Box<dyn Future<Output = T> + Send>>)
}
