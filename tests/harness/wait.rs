//! Waits for conditions, so that tests need no fixed sleeps.

use std::{
    fmt::Debug,
    time::{Duration, Instant},
};

/// The timeout of each wait. It is far above what any condition needs on a busy machine.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// Polls `condition` until it succeeds, and returns its value.
///
/// # Panics
/// After [`PATIENCE`]. The panic message includes `what` and the last error.
pub async fn until<T, E: Debug>(what: &str, mut condition: impl AsyncFnMut() -> Result<T, E>) -> T {
    let start = Instant::now();
    loop {
        let last = match tokio::time::timeout(PATIENCE, condition()).await {
            Ok(Ok(found)) => return found,
            Ok(Err(not_yet)) => format!("{not_yet:?}"),
            Err(_) => "the check itself hung".to_owned(),
        };
        assert!(start.elapsed() < PATIENCE, "waited {PATIENCE:?} for {what}; the last check returned: {last}");
        // No test depends on the length of this pause.
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Calls `read` until its result satisfies `holds`, and returns that result. Panics like [`until`].
pub async fn poll<T: Debug>(what: &str, mut read: impl AsyncFnMut() -> T, holds: impl Fn(&T) -> bool) -> T {
    until(what, async || {
        let found = read().await;
        if holds(&found) { Ok(found) } else { Err(found) }
    })
    .await
}

/// Waits for a future that must end by itself.
///
/// # Panics
/// After [`PATIENCE`].
pub async fn within<F: Future>(what: &str, future: F) -> F::Output {
    match tokio::time::timeout(PATIENCE, future).await {
        Ok(output) => output,
        Err(_) => panic!("waited {PATIENCE:?} for {what}"),
    }
}
