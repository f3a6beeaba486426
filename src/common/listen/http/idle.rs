//! Gives HTTP/1.1 connections two timeouts in place of the single timeout in `hyper`. A client may
//! stay idle for a long time between requests. But once it starts to send a request's headers, it
//! must finish them quickly.

use std::{
    future::Future,
    pin::Pin,
    sync::atomic::{AtomicBool, Ordering},
    task::{Context, Poll},
    time::{Duration, Instant},
};

use hyper::rt::{Sleep, Timer};

use crate::{last_heard::LastHeard, limits::HEADERS_TIMEOUT};

/// Tells `hyper` when to give up waiting for the head of a request.
pub struct HeadTimer {
    heard: LastHeard,
    /// True until the timeout for the connection's first request has been created. That request has
    /// already begun, because a connection is only served once its first bytes have arrived.
    is_first: AtomicBool,
}

impl HeadTimer {
    /// Makes the timer for the connection that `heard` tracks.
    pub fn new(heard: LastHeard) -> Self {
        Self { heard, is_first: AtomicBool::new(true) }
    }
}

impl Timer for HeadTimer {
    fn now(&self) -> Instant {
        tokio::time::Instant::now().into()
    }

    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Sleep>> {
        self.sleep_until(self.now() + duration)
    }

    fn sleep_until(&self, deadline: Instant) -> Pin<Box<dyn Sleep>> {
        let now = tokio::time::Instant::now();
        let has_begun = self.is_first.swap(false, Ordering::Relaxed);
        let over = if has_begun { now + HEADERS_TIMEOUT } else { deadline.into() };
        Box::pin(Head {
            heard: self.heard.clone(),
            since: now,
            has_begun,
            over: Box::pin(tokio::time::sleep_until(over)),
        })
    }
}

/// The timeout for one request's headers. `hyper` polls this timeout whenever bytes arrive while
/// the headers are still incomplete.
struct Head {
    heard: LastHeard,
    since: tokio::time::Instant,
    has_begun: bool,
    over: Pin<Box<tokio::time::Sleep>>,
}

impl Sleep for Head {}

impl Future for Head {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if !self.has_begun && self.heard.at() > self.since {
            self.has_begun = true;
            self.over.as_mut().reset(tokio::time::Instant::now() + HEADERS_TIMEOUT);
        }
        self.over.as_mut().poll(context)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_client_may_idle_but_must_send_headers_promptly() {
        let heard = LastHeard::now();
        let timer = HeadTimer::new(heard.clone());
        let is_over = |sleep: &mut Pin<Box<dyn Sleep>>| {
            sleep.as_mut().poll(&mut Context::from_waker(std::task::Waker::noop())).is_ready()
        };
        let mut first = timer.sleep(HEADERS_TIMEOUT * 10);
        advance(HEADERS_TIMEOUT).await;
        assert!(is_over(&mut first), "its first bytes had come");
        let mut next = timer.sleep(HEADERS_TIMEOUT * 10);
        advance(HEADERS_TIMEOUT * 9).await;
        assert!(!is_over(&mut next), "it rests");
        heard.note();
        assert!(!is_over(&mut next), "the head begins");
        advance(HEADERS_TIMEOUT).await;
        assert!(is_over(&mut next));
    }
}
