//! `ringfence.v1.Pipeline`: multiplexes calls to the other services onto one stream.
//!
//! Pipelined calls normally travel over links. The gRPC call `Pipeline.Open` is deprecated, and is
//! kept for the clients that still use it.
//!
//! All calls on a stream run in the connection's task, as unary calls do. Each poll of the stream
//! (a *turn*) starts a bounded number of calls, and sends the answers that are ready in one
//! message. If a client doesn't read, its calls stall, because they are polled only when the
//! connection has room for an answer.

mod open;
mod own;

use std::{
    mem,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::{Duration, Instant},
    vec,
};

use futures::{
    FutureExt, Stream, StreamExt,
    future::{AbortHandle, Abortable, BoxFuture},
    stream::{BoxStream, FuturesUnordered},
};
use prost::Message;
use ringfence_link::{Rules, Wire};
use ringfence_listen::limits::{CALLS_PER_TURN, STREAMS_PER_CONNECTION_MAX};
use ringfence_proto::v1::{
    self, PipelineResponse, PipelinedAnswer, PipelinedCall, cluster_server::Cluster as _,
    election_server::Election as _, kv_server::Kv as _, lock_server::Lock as _, pipeline_server,
    pipelined_answer::Answer, pipelined_call::Call, session_server::Session,
};
use ringfence_replica::tunable;
use ringfence_service::{Interest, Patience, Service, limits::RETRY_AFTER_MS, reader::AnswerPermit, trace::Trace};
use tokio::time::timeout;
use tonic::{Request, Response, Status, Streaming};

use self::open::{OpenCall, OpenCalls, method};
#[cfg(madsim)]
use crate::transport;
use crate::{
    cluster::Cluster,
    errors::{Reply, deadline_exceeded, overloaded, requests_ended, stopping},
    frontend::Frontend,
    limits::{LINK_SILENCE_MAX, PIPELINE_MESSAGE_BYTES_MAX},
};

/// Maximum number of open calls on a stream: the same as a connection's limit for unary calls.
const CALLS_MAX: usize = STREAMS_PER_CONNECTION_MAX as usize;
/// Maximum number of calls in one message.
const CALLS_PER_MESSAGE_MAX: usize = 1024;
/// A message is sent once it has this many bytes or answers, even if more answers are ready.
const MESSAGE_BYTES: usize = 64 << 10;
const MESSAGE_ANSWERS: usize = 256;

/// The `Pipeline` service. Clones share their state.
#[derive(Clone)]
pub struct Pipeline {
    services: Arc<Services>,
    identify: Option<Arc<dyn Fn() -> Service + Send + Sync>>,
    patience: Patience,
}

impl Pipeline {
    /// Creates the gRPC service for one caller.
    pub fn new(service: &Service, cluster: Cluster) -> Self {
        Self { services: Arc::new(Services::new(service.clone(), cluster)), identify: None, patience: Patience::NONE }
    }

    /// Makes the pipeline identify its caller again for each call.
    pub(crate) fn identifying(self, identify: impl Fn() -> Service + Send + Sync + 'static) -> Self {
        Self { identify: Some(Arc::new(identify)), ..self }
    }

    /// Returns the services for one call.
    fn services_for(&self, trace: Option<Trace>) -> Arc<Services> {
        let service = match (&self.identify, trace) {
            (None, None) => return self.services.clone(),
            (None, Some(trace)) => self.services.frontend.service.in_trace(trace),
            (Some(identify), None) => identify(),
            (Some(identify), Some(trace)) => identify().in_trace(trace),
        };
        Arc::new(Services::new(service.clone(), self.services.cluster.clone().asked(service)))
    }

    /// Serves a [link](ringfence_link) after its handshake, until the link ends.
    pub async fn serve(&self, wire: impl Wire + 'static) {
        let rules = Rules {
            bytes_max: PIPELINE_MESSAGE_BYTES_MAX,
            check: |message| crate::transport::check("/ringfence.v1.Pipeline/Open", message),
            is_question: |request: &v1::PipelineRequest| request.calls.is_empty(),
            silence_max: Some(LINK_SILENCE_MAX),
        };
        let served = ringfence_link::answer(wire, rules, |requests| {
            #[cfg(madsim)]
            let requests = transport::noted("/ringfence.v1.Pipeline/Open", requests);
            Calls::new(self.clone(), requests.boxed()).map(|answer| {
                // An error ends the link: send it as the last message. Calls that are still open
                // get no answer.
                let end = |why: Status| PipelineResponse { end: Some(in_message(&why)), ..PipelineResponse::default() };
                answer.unwrap_or_else(end)
            })
        });
        if let Err(error) = served.await {
            tracing::debug!(%error, "a client's link broke off");
        }
    }
}

#[ringfence_async_impl::async_impl]
impl pipeline_server::Pipeline for Pipeline {
    type OpenStream = Calls;

    async fn open(&self, request: Request<Streaming<v1::PipelineRequest>>) -> Reply<Calls> {
        let pipeline = Self { patience: Patience::current(), ..self.clone() };
        Ok(Response::new(Calls::new(pipeline, request.into_inner().boxed())))
    }
}

/// The services that handle the calls.
struct Services {
    frontend: Frontend,
    cluster: Cluster,
}

impl Services {
    fn new(service: Service, cluster: Cluster) -> Self {
        Self { frontend: Frontend { service }, cluster }
    }

    async fn answer(&self, call: Option<Call>) -> Answer {
        let Some(call) = call else {
            // This version doesn't know the call, so the call comes from a newer client. Tell the
            // client to send it over plain gRPC, which reports whether the method exists.
            return Answer::Alone(v1::PipelineAlone {});
        };
        let Self { frontend, cluster } = self;
        match call {
            Call::Range(request) => said(frontend.range(Request::new(request)).await, Answer::Range),
            Call::Put(request) => said(frontend.put(Request::new(request)).await, Answer::Put),
            Call::Delete(request) => said(frontend.delete(Request::new(request)).await, Answer::Delete),
            Call::Txn(request) => said(frontend.txn(Request::new(request)).await, Answer::Txn),
            Call::Acquire(request) => said(frontend.acquire_pipelined(request).await, Answer::Acquire),
            Call::TryAcquire(request) => said(frontend.try_acquire(Request::new(request)).await, Answer::Acquire),
            Call::AcquireAll(request) => said(frontend.acquire_all(Request::new(request)).await, Answer::AcquireAll),
            Call::Release(request) => said(frontend.release(Request::new(request)).await, Answer::Release),
            Call::Validate(request) => said(frontend.validate(Request::new(request)).await, Answer::Validate),
            Call::Campaign(request) => said(frontend.campaign(Request::new(request)).await, Answer::Campaign),
            Call::Members(request) => said(cluster.members(Request::new(request)).await, Answer::Members),
            Call::OpenSession(request) => {
                said(Session::open(frontend, Request::new(request)).await, Answer::OpenSession)
            }
            Call::RenewOnce(request) => said(frontend.renew_once(Request::new(request)).await, Answer::RenewOnce),
            Call::CloseSession(request) => said(frontend.close(Request::new(request)).await, Answer::CloseSession),
            // `begin` handles cancellations, so they never get here.
            Call::Cancel(v1::PipelineCancel {}) => failed(&Status::cancelled("")),
        }
    }
}

/// Converts a service's result to a pipeline answer. If the response is large, the answer instead
/// tells the client to repeat the call over plain gRPC, so that the response doesn't hold up the
/// other calls on this stream.
fn said<T>(result: Reply<T>, answer: fn(T) -> Answer) -> Answer {
    match result {
        Ok(response) if response.extensions().get::<AnswerPermit>().is_some() => Answer::Alone(v1::PipelineAlone {}),
        Ok(response) => answer(response.into_inner()),
        Err(status) => failed(&status),
    }
}

fn failed(status: &Status) -> Answer {
    Answer::Status(in_message(status))
}

/// Converts a status for sending inside a message.
fn in_message(status: &Status) -> v1::PipelinedStatus {
    v1::PipelinedStatus {
        code: status.code() as u32,
        message: status.message().to_owned(),
        details: status.details().to_vec().into(),
    }
}

/// A running call, which resolves to its answer and can be cancelled.
type Open = Abortable<BoxFuture<'static, PipelinedAnswer>>;

/// The client's messages.
type Requests = BoxStream<'static, Result<v1::PipelineRequest, Status>>;

/// Runs the calls of one client stream, and yields their answers as a `Stream`.
pub struct Calls {
    pipeline: Pipeline,
    /// The client's messages; `None` once it has closed its side.
    requests: Option<Requests>,
    /// The calls of the last message that haven't started yet.
    next: vec::IntoIter<PipelinedCall>,
    open: FuturesUnordered<Open>,
    unanswered: OpenCalls,
    stops: BoxFuture<'static, ()>,
    closing: bool,
    /// The last turn used up its calls or its message, so the next poll first yields to other
    /// tasks.
    rests: bool,
}

impl Calls {
    fn new(pipeline: Pipeline, requests: Requests) -> Self {
        Self {
            stops: pipeline.services.frontend.service.stopping(),
            pipeline,
            requests: Some(requests),
            next: Vec::new().into_iter(),
            open: FuturesUnordered::new(),
            unanswered: OpenCalls::default(),
            closing: false,
            rests: false,
        }
    }

    /// Polls for the client's next call. Returns `None` after the last one.
    fn poll_call(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<PipelinedCall>, Status>> {
        loop {
            if let Some(call) = self.next.next() {
                return Poll::Ready(Ok(Some(call)));
            }
            let Some(requests) = &mut self.requests else { return Poll::Ready(Ok(None)) };
            match requests.poll_next_unpin(context) {
                Poll::Ready(Some(Ok(message))) if message.calls.len() > CALLS_PER_MESSAGE_MAX => {
                    let message =
                        format!("{} calls in one message; {CALLS_PER_MESSAGE_MAX} at most", message.calls.len());
                    return Poll::Ready(Err(Status::invalid_argument(message)));
                }
                Poll::Ready(Some(Ok(message))) => self.next = message.calls.into_iter(),
                Poll::Ready(Some(Err(status))) => {
                    return Poll::Ready(Err(requests_ended(status, PIPELINE_MESSAGE_BYTES_MAX)));
                }
                Poll::Ready(None) => self.requests = None,
                Poll::Pending => return Poll::Pending,
            }
        }
    }

    fn begin(&mut self, call: PipelinedCall, now: Instant) -> Result<(), Status> {
        let PipelinedCall { id, timeout_ms, call, traceparent } = call;
        let call = match call {
            Some(Call::Cancel(v1::PipelineCancel {})) => {
                self.unanswered.cancel(id);
                return Ok(());
            }
            mut call => {
                call.iter_mut().for_each(own::own);
                call
            }
        };
        let method = method(call.as_ref());
        let traceparent = Some(traceparent.as_str()).filter(|trace| !trace.is_empty());
        let span = self.pipeline.services.frontend.service.span(traceparent, now);
        let services = self.pipeline.services_for(span.as_ref().map(|span| span.trace()));
        // If the stream has too many open calls, refuse this call but keep reading, because a
        // cancellation may be queued behind it. Cancelled calls don't count towards the limit,
        // although they are dropped only at their next poll.
        let refused = match self.unanswered.len() {
            _ if self.closing => Some(stopping()),
            CALLS_MAX.. => Some(overloaded("calls of this stream", RETRY_AFTER_MS)),
            _ => None,
        };
        let meter = services.frontend.service.meter().clone();
        let patience = self.pipeline.patience;
        let answered = async move {
            let answer = async {
                match refused {
                    Some(status) => failed(&status),
                    None => services.answer(call).await,
                }
            };
            let time = (timeout_ms > 0).then(|| Duration::from_millis(timeout_ms.into()));
            let answer = Interest::lasting(time).with_patience(patience).scope(answer);
            let answer = match time {
                None => answer.await,
                Some(time) => timeout(time, answer).await.unwrap_or_else(|_| failed(&deadline_exceeded())),
            };
            PipelinedAnswer { id, answer: Some(answer) }
        };
        let (abort, registration) = AbortHandle::new_pair();
        if !self.unanswered.begin(id, OpenCall { method, begun: now, abort, span: span.map(Box::new), meter }) {
            return Err(Status::invalid_argument(format!("call {id} isn't answered yet: its id is in use")));
        }
        self.open.push(Abortable::new(answered.boxed(), registration));
        Ok(())
    }

    /// Starts the calls that have arrived, and polls the open ones. Returns true if the stream
    /// must yield after sending the response.
    fn turn(&mut self, context: &mut Context<'_>, response: &mut PipelineResponse) -> Result<bool, Status> {
        // Read the clock at most twice per turn, however many calls there are.
        let (mut begun, now) = (0, Instant::now());
        while begun < CALLS_PER_TURN
            && let Poll::Ready(Some(call)) = self.poll_call(context)?
        {
            self.begin(call, now)?;
            begun += 1;
        }
        if begun == CALLS_PER_TURN {
            context.waker().wake_by_ref();
        }
        let (mut bytes, mut ended_at) = (0, None);
        while let Poll::Ready(Some(ended)) = self.open.poll_next_unpin(context) {
            // A cancelled call gets no answer.
            let Ok(answer) = ended else { continue };
            self.unanswered.answered(&answer, *ended_at.get_or_insert_with(Instant::now));
            bytes += answer.encoded_len();
            response.answers.push(answer);
            if bytes >= MESSAGE_BYTES || response.answers.len() >= tunable("link-answers", MESSAGE_ANSWERS) {
                return Ok(true);
            }
        }
        Ok(begun == CALLS_PER_TURN && !response.answers.is_empty())
    }
}

impl Stream for Calls {
    type Item = Result<PipelineResponse, Status>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        if mem::take(&mut this.rests) {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        let mut response = PipelineResponse::default();
        if !this.closing && this.stops.poll_unpin(context).is_ready() {
            this.closing = true;
            response.closing = true;
        }
        match this.turn(context, &mut response) {
            Ok(rests) => this.rests = rests,
            Err(status) => {
                // Drop all open calls without an answer.
                (this.requests, this.next) = (None, Vec::new().into_iter());
                this.open.clear();
                return Poll::Ready(Some(Err(status)));
            }
        }
        let over = this.requests.is_none() && this.next.len() == 0 && this.open.is_empty();
        match response.answers.is_empty() && !response.closing {
            true if over => Poll::Ready(None),
            true => Poll::Pending,
            false => Poll::Ready(Some(Ok(response))),
        }
    }
}
