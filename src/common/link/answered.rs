//! The accepting end of a link.

use std::{
    future::poll_fn,
    mem,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, ready},
    time::Duration,
};

use futures::{SinkExt, Stream, StreamExt};
use prost::Message;
use tokio::{
    io::ReadHalf,
    time::{Instant, Interval, MissedTickBehavior, interval_at},
};
use tokio_util::codec::{FramedRead, FramedWrite};
use tonic::Status;

use crate::{
    Frames, Wire,
    frames::{BUFFER_BYTES, Check, WRITE_BATCH_BYTES},
};

/// A write buffer that has grown beyond this size is freed after its message.
const BUFFER_KEPT_BYTES: usize = 128 << 10;

/// The limits that the accepting side applies to the side that dialled.
#[derive(Clone, Copy, Debug)]
pub struct Rules<Incoming> {
    /// The largest message, in bytes.
    pub bytes_max: usize,
    /// Gets each message before it is decoded. An error ends the incoming messages.
    pub check: Check,
    /// Returns whether a message is a ping. The link answers a ping with an empty message, unless
    /// another message is about to be sent anyway.
    pub is_question: fn(&Incoming) -> bool,
    /// A peer that is silent for this long counts as gone; `None` if silence is allowed.
    pub silence_max: Option<Duration>,
}

/// Serves the accepting end of a link in the current task. Passes the stream of incoming messages
/// to `respond`, and sends the messages of the stream that `respond` returns, until that stream
/// ends. A peer that closes its sending side counts as disconnected.
///
/// # Errors
/// If the connection breaks. Cancel safe: cancelling closes the connection.
pub async fn answer<W, Incoming, Sent, S>(
    wire: W,
    rules: Rules<Incoming>,
    respond: impl FnOnce(Asked<W, Incoming, Sent>) -> S,
) -> Result<(), Status>
where
    W: Wire,
    Incoming: Message + Default,
    Sent: Message + Default,
    S: Stream<Item = Sent> + Unpin,
{
    let (reading, writing) = tokio::io::split(wire);
    let asked = Arc::new(AtomicBool::new(false));
    let messages = FramedRead::with_capacity(reading, Frames::checked(rules.bytes_max, rules.check), BUFFER_BYTES);
    let silence = rules.silence_max.map(SilenceDetector::new);
    let mut outgoing = respond(Asked { messages, is_question: rules.is_question, asked: asked.clone(), silence });
    // No size limit here: the code that builds the outgoing messages already limits their size.
    let mut writing = FramedWrite::with_capacity(writing, Frames::<Sent, Incoming>::new(usize::MAX), BUFFER_BYTES);
    writing.set_backpressure_boundary(WRITE_BATCH_BYTES);
    let mut answers = futures::stream::poll_fn(move |context| match outgoing.poll_next_unpin(context) {
        Poll::Pending if asked.swap(false, Ordering::Relaxed) => Poll::Ready(Some(Sent::default())),
        polled => polled,
    })
    .fuse();
    let mut has_grown = false;
    // Ask for a message only when the one before it is written, so that a peer that doesn't read
    // costs no second message.
    let sent = poll_fn(|context| {
        loop {
            ready!(writing.poll_ready_unpin(context))?;
            if mem::take(&mut has_grown) {
                *writing.write_buffer_mut() = writing.write_buffer()[..].into();
            }
            match answers.poll_next_unpin(context) {
                Poll::Ready(Some(answer)) => writing.start_send_unpin(answer)?,
                Poll::Ready(None) => return writing.poll_close_unpin(context),
                Poll::Pending => {
                    ready!(writing.poll_flush_unpin(context))?;
                    return Poll::Pending;
                }
            }
            has_grown = writing.write_buffer().len() > BUFFER_KEPT_BYTES;
        }
    });
    sent.await.map_err(Status::from)
}

/// The incoming messages of a link, without its pings. The stream always ends with an error.
pub struct Asked<W, Incoming, Sent> {
    messages: FramedRead<ReadHalf<W>, Frames<Sent, Incoming>>,
    is_question: fn(&Incoming) -> bool,
    asked: Arc<AtomicBool>,
    silence: Option<SilenceDetector>,
}

impl<W: Wire, Incoming: Message + Default, Sent> Stream for Asked<W, Incoming, Sent> {
    type Item = Result<Incoming, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        while let Poll::Ready(message) = self.messages.poll_next_unpin(context).map_err(Status::from) {
            if let Some(silence) = &mut self.silence {
                silence.heard = true;
            }
            match &message {
                // Remember that a ping arrived. No wake-up is needed, because `answer` checks
                // this flag right after it polls this stream.
                Some(Ok(question)) if (self.is_question)(question) => self.asked.store(true, Ordering::Relaxed),
                None => return Poll::Ready(Some(Err(Status::cancelled("the other side has disconnected")))),
                Some(_) => return Poll::Ready(message),
            }
        }
        if self.silence.as_mut().is_some_and(|silence| silence.is_alone(context)) {
            return Poll::Ready(Some(Err(Status::deadline_exceeded("the other side has been silent for too long"))));
        }
        Poll::Pending
    }
}

/// Detects a silent peer: twice per `silence_max`, it checks whether any message has arrived.
struct SilenceDetector {
    heard: bool,
    checks: Interval,
}

impl SilenceDetector {
    fn new(silence_max: Duration) -> Self {
        let pause = silence_max / 2;
        let mut checks = interval_at(Instant::now() + pause, pause);
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self { heard: true, checks }
    }

    fn is_alone(&mut self, context: &mut Context<'_>) -> bool {
        while self.checks.poll_tick(context).is_ready() {
            if !mem::take(&mut self.heard) {
                return true;
            }
        }
        false
    }
}
