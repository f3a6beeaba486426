//! Background tasks, and the pauses between retries. Nothing here is random, so simulation runs are
//! reproducible.

use std::{panic::AssertUnwindSafe, time::Duration};

use futures::FutureExt as _;
use tokio::task::JoinHandle;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// A spawned task that is aborted when this handle is dropped.
#[derive(Debug)]
pub(crate) struct Task(JoinHandle<()>);

impl Task {
    pub(crate) fn spawn(future: impl Future<Output = ()> + Send + 'static) -> Self {
        // With a box, rustc doesn't compile tokio's task code again for each caller.
        Self(tokio::spawn(futures::FutureExt::boxed(future)))
    }

    /// Waits for the task's end.
    pub(crate) async fn join(mut self) {
        let _ = (&mut self.0).await;
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Runs the application's code, and returns the panic message as an error if the code panics.
pub(crate) async fn catch_panic<T>(future: impl Future<Output = T>) -> Result<T, String> {
    AssertUnwindSafe(future).catch_unwind().await.map_err(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str).or_else(|| panic.downcast_ref::<&str>().copied());
        text.unwrap_or("no message").to_owned()
    })
}

/// The pause after this many failures in a row. It starts at 100 ms and doubles with each failure,
/// up to `max`. A jitter derived from `seed` then shortens the pause by up to a quarter.
pub(crate) fn backoff(failures: u32, max: Duration, seed: u64) -> Duration {
    let full = Duration::from_millis(100 << failures.saturating_sub(1).min(30)).min(max);
    full - full / 1024 * (hash(seed, failures.into()) % 256) as u32
}

/// Hashes a number with a seed. Every process gets the same result.
pub(crate) fn hash(seed: u64, number: u64) -> u64 {
    xxh3_64_with_seed(&number.to_le_bytes(), seed)
}
