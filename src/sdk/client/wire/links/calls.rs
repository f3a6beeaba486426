//! Multiplexes calls to one member over one link. Requests made at about the same time share a
//! message, and so do answers that are ready together.
//!
//! When the link breaks, all waiting callers are notified, and the next call opens a new link.

use std::{
    collections::{HashMap, HashSet, VecDeque},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker},
    time::Duration,
};

use futures::{Stream, StreamExt as _};
use parking_lot::Mutex;
use prost::Message;
use ringfence_link::Kind;
use ringfence_proto::v1::{
    PipelineCancel, PipelineRequest, PipelineResponse, PipelinedCall, PipelinedStatus, pipelined_answer::Answer,
    pipelined_call::Call,
};
use tokio::sync::oneshot;
use tonic::{Code, Status};

use super::{opener::Opener, watchdog};
use crate::wire::{
    credentials::{Authorization, Credentials},
    failure::describe,
    millis::millis,
    requests::UnaryRequest,
    traces::Traces,
};

/// The error source that marks a request as unsent: it was still queued when its link broke.
#[derive(Debug, thiserror::Error)]
#[error("the connection broke before the request was sent")]
pub(super) struct Unsent;

/// Maximum number of calls in one message, and the approximate size limit of their requests.
const CALLS_PER_MESSAGE: usize = 128;
const MESSAGE_BYTES: usize = 64 << 10;
/// The number of concurrent calls that a member accepts on one link. The member would refuse
/// further calls, so those wait in the client.
const SENT_MAX: usize = 2048;

/// Makes calls on one link. Once the multiplexer is dropped and all calls are answered, the link
/// closes.
#[derive(Debug)]
pub(super) struct Multiplexer {
    opener: Arc<Opener>,
    traces: Traces,
    credentials: Option<Credentials>,
    newest: Mutex<Option<Arc<CallStream>>>,
}

impl Multiplexer {
    pub(super) fn new(opener: Arc<Opener>, traces: Traces, credentials: Option<Credentials>) -> Self {
        Self { opener, traces, credentials, newest: Mutex::default() }
    }

    /// Makes a call on the link; see [`Links::ask`](super::Links::ask).
    pub(super) async fn ask<Q: UnaryRequest>(
        &self,
        request: &Q,
        timeout: Option<Duration>,
    ) -> Option<Result<Q::Answer, Status>> {
        // Large calls use gRPC. In a batch with other calls, a large call might exceed the member's
        // limit on message size.
        let call = request.on_link().filter(|call| call.encoded_len() < MESSAGE_BYTES)?;
        let stream = self.stream()?;
        // 0 means no timeout.
        let timeout_ms = timeout.map_or(0, |timeout| u32::try_from(millis(timeout)).unwrap_or(u32::MAX).max(1));
        let call = PipelinedCall { id: 0, timeout_ms, call: Some(call), traceparent: self.traces.current() };
        let mut pending = PendingCall::new(stream, call);
        // The sender is dropped only after it has replied.
        let reply = (&mut pending.reply).await.unwrap_or_else(|_| Err(Unanswered::Failed(broken("it is gone"))));
        pending.replied = true;
        match reply {
            Err(Unanswered::OverGrpc) | Ok(Answer::Alone(_)) => None,
            Err(Unanswered::Failed(status)) => Some(Err(status)),
            Ok(Answer::Status(status)) => Some(Err(from_message(status))),
            Ok(answer) => {
                let another = || Status::internal("the member's answer doesn't match the call");
                Some(Q::from_link(answer).ok_or_else(another))
            }
        }
    }

    /// Makes later calls use a new link. Open calls still get their answers.
    pub(super) fn retire(&self) {
        if let Some(stream) = self.newest.lock().take() {
            stream.close();
        }
    }

    /// Returns the open stream, or starts a new one. Returns `None` if the member doesn't support
    /// links. Must be called within the runtime.
    fn stream(&self) -> Option<Arc<CallStream>> {
        let mut newest = self.newest.lock();
        let authorization = self.credentials.as_ref().and_then(Credentials::authorization);
        // A link keeps the token of its handshake, so a renewed token needs a new link.
        if let Some(outdated) = newest.take_if(|stream| stream.authorization != authorization) {
            outdated.close();
        }
        if let Some(stream) = &*newest
            && stream.queue.lock().end.is_none()
        {
            return Some(stream.clone());
        }
        if !self.opener.has_links() {
            return None;
        }
        let stream = Arc::new(CallStream { queue: Mutex::default(), authorization });
        tokio::spawn(serve(stream.clone(), self.opener.clone()));
        *newest = Some(stream.clone());
        Some(stream)
    }
}

impl Drop for Multiplexer {
    fn drop(&mut self) {
        self.retire();
    }
}

/// The outcome of a call.
type Reply = Result<Answer, Unanswered>;

#[derive(Debug)]
enum Unanswered {
    Failed(Status),
    /// The call definitely didn't run, and must be made over gRPC.
    OverGrpc,
}

/// How a stream of calls ended.
#[derive(Clone, Debug)]
enum End {
    /// The member doesn't support links.
    NoLinks,
    /// No connection was made.
    Unreachable(Status),
    /// The link broke. Calls that were sent may have run.
    Broken(Status),
}

impl End {
    fn reply(&self, sent: bool) -> Reply {
        match self {
            End::NoLinks => Err(Unanswered::OverGrpc),
            End::Broken(_) if !sent => Err(Unanswered::Failed(unsent())),
            #[cfg(madsim)]
            End::Broken(_) if ringfence_probes::plant!(RepeatedAfterBreak) => Err(Unanswered::Failed(unsent())),
            End::Unreachable(status) | End::Broken(status) => Err(Unanswered::Failed(status.clone())),
        }
    }
}

/// The calls on one link, shared by the callers and the link's task.
#[derive(Debug)]
struct CallStream {
    authorization: Option<Authorization>,
    queue: Mutex<Queue>,
}

#[derive(Debug, Default)]
struct Queue {
    last_id: u64,
    unsent: VecDeque<PipelinedCall>,
    /// The ids of sent calls whose cancellation hasn't been sent yet.
    cancels: VecDeque<u64>,
    /// A ping is due.
    asks: bool,
    /// Unanswered calls by id, sent or not.
    waiting: HashMap<u64, oneshot::Sender<Reply>>,
    /// Wakes the sending task.
    waker: Option<Waker>,
    /// The stream accepts no more calls.
    closing: bool,
    end: Option<End>,
}

impl Queue {
    /// Returns the next call to send, if any. Cancellations go first, because they free slots for
    /// other calls.
    fn next(&mut self) -> Option<PipelinedCall> {
        if let Some(id) = self.cancels.pop_front() {
            return Some(PipelinedCall { id, call: Some(Call::Cancel(PipelineCancel {})), ..PipelinedCall::default() });
        }
        if self.has_capacity() { self.unsent.pop_front() } else { None }
    }

    /// Whether the member accepts another call.
    fn has_capacity(&self) -> bool {
        self.waiting.len().saturating_sub(self.unsent.len()) < SENT_MAX
    }

    fn can_send(&self) -> bool {
        self.asks || !self.cancels.is_empty() || !self.unsent.is_empty() && self.has_capacity()
    }

    fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}

impl CallStream {
    /// Stops accepting calls. Open calls still get their answers.
    fn close(&self) {
        let mut queue = self.queue.lock();
        queue.closing = true;
        queue.end.get_or_insert_with(|| End::Broken(broken("it is closing")));
        queue.wake();
    }

    /// Pings the member. The next message with calls serves as the ping; if there are no calls, an
    /// empty message is sent.
    fn ask(&self) {
        let mut queue = self.queue.lock();
        queue.asks = true;
        queue.wake();
    }

    /// Delivers answers to the waiting callers.
    fn answered(&self, answers: impl Iterator<Item = (u64, Option<Answer>)>) {
        let mut queue = self.queue.lock();
        for (id, answer) in answers {
            #[cfg(madsim)]
            let id = super::mistakes::answered_call(id, queue.waiting.keys());
            // A cancelled call has no waiter.
            if let (Some(reply), Some(answer)) = (queue.waiting.remove(&id), answer) {
                let _ = reply.send(Ok(answer));
            }
        }
        if queue.can_send() || queue.closing {
            queue.wake();
        }
    }

    /// Tells all waiting callers that the stream has ended.
    fn ended(&self, end: &End) {
        let (waiting, unsent) = {
            let mut queue = self.queue.lock();
            queue.end = Some(end.clone());
            (std::mem::take(&mut queue.waiting), std::mem::take(&mut queue.unsent))
        };
        let unsent: HashSet<u64> = unsent.iter().map(|call| call.id).collect();
        #[cfg(madsim)]
        if waiting.len() > unsent.len() {
            ringfence_probes::hit(ringfence_probes::marks::LINK_BROKE);
        }
        for (id, reply) in waiting {
            let _ = reply.send(end.reply(!unsent.contains(&id)));
        }
    }
}

/// A call that waits for its answer. Dropping it cancels the call.
struct PendingCall {
    stream: Arc<CallStream>,
    id: u64,
    reply: oneshot::Receiver<Reply>,
    replied: bool,
}

impl PendingCall {
    /// Queues a call on the stream, which gives the call an id.
    fn new(stream: Arc<CallStream>, call: PipelinedCall) -> Self {
        let (sender, reply) = oneshot::channel();
        let id = {
            let mut queue = stream.queue.lock();
            queue.last_id += 1;
            let id = queue.last_id;
            if let Some(end) = &queue.end {
                // The stream has ended since the caller looked it up.
                let _ = sender.send(end.reply(false));
            } else {
                queue.waiting.insert(id, sender);
                queue.unsent.push_back(PipelinedCall { id, ..call });
                queue.wake();
            }
            id
        };
        Self { stream, id, reply, replied: false }
    }
}

impl Drop for PendingCall {
    fn drop(&mut self) {
        if self.replied {
            return;
        }
        let mut queue = self.stream.queue.lock();
        if queue.waiting.remove(&self.id).is_none() {
            return;
        }
        match queue.unsent.iter().position(|call| call.id == self.id) {
            Some(unsent) => drop(queue.unsent.remove(unsent)),
            None => queue.cancels.push_back(self.id),
        }
        queue.wake();
    }
}

/// The stream of outgoing messages. After `CallStream::close`, this stream ends as soon as all
/// calls are answered, and the link then closes.
struct Outgoing {
    stream: Arc<CallStream>,
    /// The task has yielded, so that other callers could queue their calls.
    yielded: bool,
    /// The last message carried the only open call. If the next call is also the only open call,
    /// the task sends it without yielding first, since there is probably nothing to batch.
    lone: bool,
}

impl Stream for Outgoing {
    type Item = PipelineRequest;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<PipelineRequest>> {
        let stream = self.stream.clone();
        let mut queue = stream.queue.lock();
        if !queue.can_send() {
            self.yielded = false;
            if queue.closing && queue.waiting.is_empty() {
                return Poll::Ready(None);
            }
            queue.waker = Some(context.waker().clone());
            return Poll::Pending;
        }
        let lone = queue.waiting.len() == 1;
        let yielded = std::mem::replace(&mut self.yielded, true) || self.lone && lone;
        if !yielded {
            // Yield once, so that other ready tasks can add their calls to this message.
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        (self.yielded, self.lone) = (false, lone);
        // This message serves as the ping, whether or not it carries calls.
        queue.asks = false;
        let (mut calls, mut bytes) = (Vec::with_capacity(queue.unsent.len().min(CALLS_PER_MESSAGE)), 0);
        while calls.len() < crate::wire::tunable("client-link-calls", CALLS_PER_MESSAGE)
            && bytes < MESSAGE_BYTES
            && let Some(call) = queue.next()
        {
            bytes += call.encoded_len();
            calls.push(call);
        }
        Poll::Ready(Some(PipelineRequest { calls }))
    }
}

/// Opens the link, and delivers answers to the callers until the link ends.
async fn serve(stream: Arc<CallStream>, opener: Arc<Opener>) {
    // Callers get this error if the task is dropped before it has recorded the real cause.
    let mut ending = Ending { stream, end: End::Broken(broken("its runtime has ended")) };
    let wire = match opener.open(Kind::Calls).await {
        Ok(Some(wire)) => wire,
        Ok(None) => {
            ending.end = End::NoLinks;
            return;
        }
        Err(status) => {
            ending.end = End::Unreachable(status);
            return;
        }
    };
    let outgoing = Outgoing { stream: ending.stream.clone(), yielded: false, lone: false };
    let asking = ending.stream.clone();
    let mut answers = watchdog::carry::<_, PipelineResponse, _, _>(wire, outgoing, move || asking.ask());
    let why = loop {
        match answers.next().await {
            Some(Ok(PipelineResponse { end: Some(end), .. })) => break end.message,
            Some(Ok(message)) => {
                if message.closing {
                    ending.stream.close();
                    #[cfg(madsim)]
                    ringfence_probes::plant!(LeftWhenClosing => ending.stream.ended(&End::Unreachable(unsent())));
                }
                ending.stream.answered(message.answers.into_iter().map(|answer| (answer.id, answer.answer)));
            }
            None => break "the member ended it".to_owned(),
            // This status describes the link's failure, regardless of its code. It must not be
            // treated as the answer to any call.
            Some(Err(status)) => break describe(&status, true),
        }
    };
    ending.end = End::Broken(broken(&why));
}

/// A guard that notifies all waiting callers when the link ends, for any reason.
struct Ending {
    stream: Arc<CallStream>,
    end: End,
}

impl Drop for Ending {
    fn drop(&mut self) {
        self.stream.ended(&self.end);
    }
}

fn from_message(status: PipelinedStatus) -> Status {
    let code = Code::from(i32::try_from(status.code).unwrap_or_default());
    Status::with_details(code, status.message, status.details)
}

fn broken(why: &str) -> Status {
    Status::unavailable(format!("the link for calls broke: {why}"))
}

fn unsent() -> Status {
    let mut status = broken("nothing was sent");
    status.set_source(Arc::new(Unsent));
    status
}
