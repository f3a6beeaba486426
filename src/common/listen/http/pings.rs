//! Detects a dead HTTP/2 client: pings a client that has been silent, and gives up if the client
//! doesn't answer in time.

use std::{
    future::Future,
    pin::Pin,
    task::{Context, Poll},
};

use h2::{Ping, PingPong};
use tokio::time::{Instant, Sleep, sleep};

use crate::{
    last_heard::LastHeard,
    limits::{KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT},
};

/// One connection's keepalive pings.
pub struct Pings {
    /// The handle for sending pings. `h2` hands it out only once per connection.
    pings: Option<PingPong>,
    heard: LastHeard,
    asked: bool,
    next: Pin<Box<Sleep>>,
}

impl Pings {
    pub fn new(pings: Option<PingPong>, heard: LastHeard) -> Self {
        Self { pings, heard, asked: false, next: Box::pin(sleep(KEEPALIVE_INTERVAL)) }
    }

    /// Resolves when the client has failed to answer a ping in time. Pings are only queued here,
    /// and sent with the connection's next write.
    pub fn poll_gone(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let Some(pings) = &mut self.pings else { return Poll::Pending };
        if self.asked && pings.poll_pong(context).is_ready() {
            self.asked = false;
            self.next.as_mut().reset(Instant::now() + KEEPALIVE_INTERVAL);
        }
        while self.next.as_mut().poll(context).is_ready() {
            let due = self.heard.at() + KEEPALIVE_INTERVAL;
            if due > Instant::now() {
                self.next.as_mut().reset(due);
                continue;
            }
            if self.asked {
                return Poll::Ready(());
            }
            self.asked = pings.send_ping(Ping::opaque()).is_ok();
            self.next.as_mut().reset(self.heard.delivery() + KEEPALIVE_TIMEOUT);
            // Register the waker, so that the pong wakes the connection.
            let _ = pings.poll_pong(context);
        }
        Poll::Pending
    }
}
