//! Waits that fail instead of hanging.

use std::time::Duration;

use ringfence_client_fake::FakeCluster;
use tokio::time::{sleep, timeout};

/// Long, so that a slow machine fails nothing.
const PATIENCE: Duration = Duration::from_secs(120);

pub async fn within<T>(wait: impl Future<Output = T>) -> T {
    timeout(PATIENCE, wait).await.expect("the test waited in vain")
}

/// Waits until the condition holds.
pub async fn until(fake: &FakeCluster, holds: impl Fn(&FakeCluster) -> bool) {
    within(async {
        while !holds(fake) {
            sleep(Duration::from_millis(5)).await;
        }
    })
    .await;
}

/// Like [`until`], but blocks the caller's thread.
pub fn block_until(holds: impl Fn() -> bool) {
    let began = std::time::Instant::now();
    while !holds() {
        assert!(began.elapsed() < PATIENCE, "the test waited in vain");
        std::thread::sleep(Duration::from_millis(5));
    }
}
