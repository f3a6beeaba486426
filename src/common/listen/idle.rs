//! Notices that a connection has been idle for too long.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use tokio::time::{Instant, Sleep, sleep};

/// A timeout that each activity starts again. An activity costs only a look at the clock.
pub struct IdleTimer {
    idle_max: Duration,
    active_at: Instant,
    /// Rings at the deadline or earlier, because activities don't move it.
    alarm: Pin<Box<Sleep>>,
}

impl IdleTimer {
    /// Starts the timer. Must be called within the runtime.
    pub fn new(idle_max: Duration) -> Self {
        Self { idle_max, active_at: Instant::now(), alarm: Box::pin(sleep(idle_max)) }
    }

    /// Records an activity.
    pub fn restart(&mut self) {
        self.active_at = Instant::now();
    }

    /// Resolves once there was no activity for the whole time.
    pub fn poll_expired(&mut self, context: &mut Context<'_>) -> Poll<()> {
        loop {
            ready!(self.alarm.as_mut().poll(context));
            let deadline = self.active_at + self.idle_max;
            if deadline <= Instant::now() {
                return Poll::Ready(());
            }
            self.alarm.as_mut().reset(deadline);
        }
    }
}
