//! Gathers the events of a busy connection that only listens, as the other protocols' watches do.

use std::{pin::Pin, task::Context};

use futures::FutureExt as _;
use ringfence_service::watch::Pause;
use tokio::time::{Sleep, sleep_until};

#[derive(Default)]
pub(super) struct EventPause {
    pause: Pause,
    /// Set while events wait in the output.
    timer: Option<Pin<Box<Sleep>>>,
    /// The number of those events.
    events: usize,
    /// Whether the connection has had a request since its last event. The client may then be
    /// waiting for the next event, as a lock's recipe does.
    has_asked: bool,
}

impl EventPause {
    /// Notes that the connection has a request. A reply never waits.
    pub(super) fn asked(&mut self) {
        self.timer = None;
        self.events = 0;
        self.has_asked = true;
    }

    /// Notes that this many further events are in the output. Returns whether the output waits.
    /// `watches` counts those of the member.
    pub(super) fn holds(&mut self, events: usize, watches: impl FnOnce() -> usize, context: &mut Context<'_>) -> bool {
        if events > 0 && std::mem::take(&mut self.has_asked) {
            self.pause = Pause::default();
            return false;
        }
        if events > 0 && self.events == 0 {
            self.timer = self.pause.woken().map(|until| Box::pin(sleep_until(until)));
        }
        self.events += events;
        if self.timer.as_mut().is_some_and(|timer| timer.poll_unpin(context).is_pending()) {
            return true;
        }
        self.timer = None;
        if self.events > 0 {
            self.pause.begin_if_busy(std::mem::take(&mut self.events), watches);
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use std::{task::Waker, time::Duration};

    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_the_events_of_a_busy_listener_wait() {
        let holds =
            |pause: &mut EventPause, events| pause.holds(events, || 1000, &mut Context::from_waker(Waker::noop()));
        let (mut listener, mut waiter) = (EventPause::default(), EventPause::default());
        for _ in 0..100 {
            waiter.asked();
            assert!(!holds(&mut waiter, 1));
        }
        for _ in 0..100 {
            sleep(Duration::from_millis(4)).await;
            assert!(!holds(&mut listener, 1), "250 events a second");
        }
        assert!((0..100).any(|_| holds(&mut listener, 1)));
        assert!(holds(&mut listener, 2) && holds(&mut listener, 0));
        sleep(Duration::from_millis(5)).await;
        assert!(!holds(&mut listener, 0));
    }
}
