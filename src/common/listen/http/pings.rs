//! Detects a dead HTTP/2 client. `hyper` pings a silent client, and any byte counts as its answer.

use tokio::time::{Instant, sleep_until};

use crate::{
    last_heard::LastHeard,
    limits::{KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT},
};

/// Resolves when the client has stayed silent although a ping must have reached it.
pub async fn unanswered(heard: LastHeard) {
    loop {
        let last = heard.at();
        sleep_until(last + KEEPALIVE_INTERVAL).await;
        let due = heard.delivery() + KEEPALIVE_TIMEOUT;
        while heard.at() == last {
            if Instant::now() >= due {
                return;
            }
            sleep_until(due.min(Instant::now() + KEEPALIVE_TIMEOUT)).await;
        }
    }
}
