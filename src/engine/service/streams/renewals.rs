//! Decides which renewals of a stream are prompt.
//!
//! Most streams renew in the background, and lose nothing by the renewal window. Some clients wait
//! for each answer instead: they open a stream for one renewal, or send the next renewal when the
//! last one is answered. The protocols don't say which kind a stream is, so its timing decides.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::Service;

/// One stream of renewals.
pub struct RenewalStream {
    service: Service,
    pace: Arc<Mutex<Pace>>,
}

/// A stream's state, from which the next message gets its urgency.
#[derive(Clone, Copy)]
enum Pace {
    New,
    /// The only open message waits for its answer.
    Asked,
    Answered(Instant),
    /// The client has sent several renewals at once, so it doesn't wait for each answer. This is
    /// final: on a busy stream, a message often follows an answer by chance.
    Background,
}

/// A message of a [`RenewalStream`]. Drop it when its answer is ready.
pub struct RenewalMessage {
    service: Service,
    pace: Arc<Mutex<Pace>>,
}

impl RenewalStream {
    pub fn new(service: Service) -> Self {
        Self { service, pace: Arc::new(Mutex::new(Pace::New)) }
    }

    /// Notes that a message with this many sessions has arrived.
    pub fn arrived(&self, sessions: usize) -> RenewalMessage {
        let mut pace = self.pace.lock();
        let is_alone = sessions <= 1 && matches!(*pace, Pace::New | Pace::Answered(_));
        let is_prompt = match *pace {
            Pace::New => true,
            // The caller may work between two renewals. A single lease's holder pauses for longer,
            // because the window is at most a tenth of its TTL.
            Pace::Answered(answered) => {
                is_alone && answered.elapsed() <= self.service.member().proposer.renewal_window()
            }
            Pace::Asked | Pace::Background => false,
        };
        *pace = if is_alone { Pace::Asked } else { Pace::Background };
        let service = if is_prompt { self.service.renewing_promptly() } else { self.service.clone() };
        RenewalMessage { service, pace: self.pace.clone() }
    }
}

impl RenewalMessage {
    /// Returns the service that renews the message's sessions.
    pub fn service(&self) -> &Service {
        &self.service
    }
}

impl Drop for RenewalMessage {
    fn drop(&mut self) {
        let mut pace = self.pace.lock();
        if matches!(*pace, Pace::Asked) {
            *pace = Pace::Answered(Instant::now());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use ringfence_core::{SessionId, levels::LEVEL_NEWEST};
    use tokio::time::sleep;

    use super::*;
    use crate::{fake::*, proposer::WINDOW_MS_MAX};

    const WINDOW: Duration = Duration::from_millis(WINDOW_MS_MAX);

    /// Returns a new stream on a member with many sessions, which has just sent a batch.
    async fn busy_stream() -> (FakeCluster, RenewalStream) {
        let (cluster, service) = service_at(LEVEL_NEWEST);
        cluster.apply((1..=1000).map(|id| open(id, 60_000)));
        service.renew(vec![SessionId(1)]).await.unwrap();
        (cluster, RenewalStream::new(service))
    }

    async fn time_of(stream: &RenewalStream, sessions: u64) -> Duration {
        let (message, asked) = (stream.arrived(sessions as usize), Instant::now());
        message.service().renew((1..=sessions).map(SessionId).collect()).await.unwrap();
        asked.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_first_message_and_those_that_follow_an_answer_are_prompt() {
        let (_cluster, stream) = busy_stream().await;
        assert_eq!(time_of(&stream, 1).await, Duration::ZERO);
        assert_eq!(time_of(&stream, 1).await, Duration::ZERO);
        sleep(WINDOW / 2).await;
        assert_eq!(time_of(&stream, 1).await, Duration::ZERO, "the caller has worked in between");
        sleep(WINDOW * 2).await;
        stream.service.renew(vec![SessionId(2)]).await.unwrap();
        assert_eq!(time_of(&stream, 1).await, WINDOW);
        assert_eq!(time_of(&stream, 1).await, Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_that_has_renewed_several_sessions_at_once_keeps_the_window() {
        let (_cluster, stream) = busy_stream().await;
        tokio::join!(time_of(&stream, 1), time_of(&stream, 1));
        assert_eq!(time_of(&stream, 1).await, WINDOW);

        let (_cluster, stream) = busy_stream().await;
        assert_eq!(time_of(&stream, 2).await, Duration::ZERO);
        assert_eq!(time_of(&stream, 1).await, WINDOW);
    }
}
