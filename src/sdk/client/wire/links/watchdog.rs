//! Detects a hung member by pinging it. Writes alone wouldn't reveal the hang, because the member's
//! operating system keeps accepting data.

use std::{
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use futures::{Stream, StreamExt as _};
use prost::Message;
use ringfence_link::{Frames, Wire};
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};
use tonic::Status;

use crate::wire::{
    progress::Progress,
    requests::{Answers, MESSAGE_BYTES_MAX},
};

/// The interval between pings. A member that fails to answer two pings in a row counts as dead.
const PING_INTERVAL: Duration = Duration::from_secs(3);

/// Sends messages on a link, and returns the stream of answers. `ask` adds a ping to the messages.
pub(super) fn carry<Sent, Come, S, F>(wire: Box<dyn Wire>, messages: S, ask: F) -> Answers<Come>
where
    Sent: Message + 'static,
    Come: Message + Default + 'static,
    S: Stream<Item = Sent> + Send + Unpin + 'static,
    F: FnMut() + Send + Unpin + 'static,
{
    let progress = Progress::default();
    let answers = ringfence_link::carry(progress.meter(wire), Frames::new(MESSAGE_BYTES_MAX), messages);
    Watchdog::new(answers, ask, progress).boxed()
}

/// A stream of answers that ends with an error when the member is silent.
struct Watchdog<S, F> {
    answers: S,
    ask: F,
    ticks: Interval,
    /// Shows that a large message is arriving, behind which the answers to pings wait.
    progress: Progress,
    /// Pings sent since the last answer.
    unanswered: u32,
}

impl<S, F> Watchdog<S, F> {
    fn new(answers: S, ask: F, progress: Progress) -> Self {
        let mut ticks = interval_at(Instant::now() + PING_INTERVAL, PING_INTERVAL);
        // If the stream wasn't polled for a while, missed ticks must not count against the member.
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self { answers, ask, ticks, progress, unanswered: 0 }
    }
}

impl<T, S, F> Stream for Watchdog<S, F>
where
    S: Stream<Item = Result<T, Status>> + Unpin,
    F: FnMut() + Unpin,
{
    type Item = S::Item;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if let Poll::Ready(answer) = self.answers.poll_next_unpin(context) {
            self.unanswered = 0;
            return Poll::Ready(answer);
        }
        while self.ticks.poll_tick(context).is_ready() {
            if self.progress.is_within(PING_INTERVAL) {
                self.unanswered = 0;
            }
            if self.unanswered == 2 {
                return Poll::Ready(Some(Err(Status::unavailable("the member doesn't answer pings"))));
            }
            self.unanswered += 1;
            (self.ask)();
        }
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::mpsc;
    use tokio_stream::wrappers::UnboundedReceiverStream;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_stream_fails_only_after_two_unanswered_pings() {
        let (member, answers) = mpsc::unbounded_channel();
        let mut left = 5;
        let answering = move || {
            if left > 0 {
                left -= 1;
                member.send(Ok(left)).unwrap();
            }
        };
        let mut answers = Watchdog::new(UnboundedReceiverStream::new(answers), answering, Progress::default());
        for left in (0..5).rev() {
            assert_eq!(answers.next().await.unwrap().unwrap(), left);
        }
        let since = Instant::now();
        assert!(answers.next().await.unwrap().is_err());
        assert_eq!(since.elapsed(), 3 * PING_INTERVAL);
    }
}
