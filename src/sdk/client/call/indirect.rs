//! Addresses that may lead to any member: proxies, balancers, and names with several addresses.
//!
//! A balancer picks a member for each connection, and an HTTP proxy picks one for each call. So a
//! health check says nothing about the member that has an open call. Instead, waiters and observers
//! read now and then whether they have missed something. Direct routes need none of this.

use std::{sync::Arc, time::Duration};

use tokio::time::{Instant, sleep};

use super::{dispatcher::Dispatcher, plan::Plan};
use crate::wire::{Address, UnaryRequest};

/// The pause between two reads of a waiter or an observer.
const READ_PAUSE: Duration = Duration::from_secs(2);
/// The time for such a read. The next one may reach another member.
const READ_TIMEOUT: Duration = Duration::from_secs(1);
/// A call that failed after this long has met silence, not a refusal.
const SILENCE_MIN: Duration = Duration::from_millis(500);

impl Dispatcher {
    /// Records that a call which was sent at `sent` has failed. After silence, a new connection may
    /// reach another member.
    pub(crate) fn unanswered(&self, address: &Address, sent: Instant) {
        if sent.elapsed() >= SILENCE_MIN && !self.was_listed(address) {
            self.member(address).dial_again(sent);
        }
    }

    /// Waits until the next read is due for a call that is open at this address. On a direct route
    /// that never happens. Cancel safe.
    pub(crate) async fn read_due(&self, address: &Address) {
        sleep(READ_PAUSE).await;
        while self.was_listed(address) && !self.member(address).is_proxied() {
            sleep(READ_PAUSE).await;
        }
    }

    /// Makes that read, and repeats it at once while it meets silence. Returns `None` after any
    /// other failure. Cancel safe.
    pub(crate) async fn read_beside<Q: UnaryRequest>(self: &Arc<Self>, request: Q) -> Option<Q::Answer> {
        loop {
            let sent = Instant::now();
            match self.call(Plan::read("check a wait", sent + READ_TIMEOUT), |_| request.clone()).await {
                Ok(answer) => return Some(answer.body),
                Err(failure) if failure.error.is_transient() && sent.elapsed() >= READ_TIMEOUT => {}
                Err(_) => return None,
            }
        }
    }
}
