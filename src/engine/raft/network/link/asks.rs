//! Unary calls over a link. The caller sends `LinkAsk` frames, and the member answers with
//! `LinkReply` frames in any order.
//!
//! Links carry the three frequent calls: heartbeats, read index requests and forwarded writes.
//! The confirmations of reads travel as heartbeats.

use std::{
    collections::HashMap,
    future::poll_fn,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use futures::{
    FutureExt, Sink, StreamExt,
    future::{BoxFuture, Shared},
    stream::FuturesUnordered,
};
use openraft_rt::AsyncRuntime;
use parking_lot::Mutex;
use ringfence_link::{Kind, Port, Wire, dial};
use ringfence_proto::peer::{self as pb, link_ask::Ask, link_reply::Reply};
use tokio::sync::{mpsc, oneshot};
use tokio_util::codec::Framed;
use tonic::{Request, Response, Status};

use super::{Frames, frames, status};
use crate::runtime::Runtime;

/// Maximum number of open calls on a link. At the limit, callers wait and the called member stops
/// reading from the link.
pub const OPEN_MAX: usize = 1024;

/// A call, and the channel for its answer.
type Open = (Ask, oneshot::Sender<Result<Reply, Status>>);

/// A link for calls to one member. It connects on first use, and reconnects after a failure. Clones
/// share their state.
#[derive(Clone)]
pub struct CallLink {
    inner: Arc<Inner>,
}

struct Inner {
    port: Port,
    /// The last connection attempt.
    tried: Mutex<Option<Dialling>>,
}

/// The result of dialling: the channel that queues calls on the link.
type Dialled = Result<mpsc::Sender<Open>, Status>;
type Dialling = Shared<BoxFuture<'static, Dialled>>;

impl CallLink {
    /// Creates a link to this port, without connecting yet.
    pub fn new(port: Port) -> Self {
        Self { inner: Arc::new(Inner { port, tried: Mutex::default() }) }
    }

    /// Returns the open link or dials a new one. Concurrent callers share one attempt.
    async fn opened(&self) -> Dialled {
        let dialling = {
            let mut tried = self.inner.tried.lock();
            match tried.as_ref().map(|dialling| (dialling, dialling.peek())) {
                Some((dialling, None)) => dialling.clone(),
                Some((_, Some(Ok(calling)))) if !calling.is_closed() => return Ok(calling.clone()),
                _ => tried.insert(self.dial()).clone(),
            }
        };
        dialling.await
    }

    /// Tries to connect ahead of the next call.
    pub async fn open(&self) {
        let _ = self.opened().await;
    }

    /// Connects in a separate task, so that the attempt survives its caller. The sender of a
    /// heartbeat may give up long before the link is ready.
    fn dial(&self) -> Dialling {
        let inner = self.inner.clone();
        let dialled = Runtime::spawn(async move {
            let wire = Framed::new(dial(&inner.port, Kind::Asks).await?, frames());
            let (calling, calls) = mpsc::channel(OPEN_MAX);
            let mut end = CallerEnd { wire, calls, in_flight: HashMap::new(), last: 0 };
            Runtime::spawn(poll_fn(move |context| end.poll_on(context).map(log_end)));
            Ok(calling)
        });
        let ended =
            |ended: Result<Dialled, _>| ended.unwrap_or_else(|_| Err(Status::unavailable("the server is stopping")));
        dialled.map(ended).boxed().shared()
    }

    async fn ask(&self, ask: Ask) -> Result<Reply, Status> {
        let (answers, answer) = oneshot::channel();
        let broken = || Status::unavailable("the link broke off");
        self.opened().await?.send((ask, answers)).await.map_err(|_| broken())?;
        answer.await.unwrap_or_else(|_| Err(broken()))
    }

    // These have the signatures of a gRPC client's methods, so that `ask!` serves both.

    pub async fn append(&mut self, request: Request<pb::AppendRequest>) -> Answer<pb::AppendResponse> {
        let Reply::Append(answer) = self.ask(Ask::Append(request.into_inner())).await? else { return mismatch() };
        Ok(Response::new(answer))
    }

    pub async fn propose(&mut self, request: Request<pb::ProposeRequest>) -> Answer<pb::ProposeResponse> {
        let Reply::Propose(answer) = self.ask(Ask::Propose(request.into_inner())).await? else { return mismatch() };
        Ok(Response::new(answer))
    }

    pub async fn read_index(&mut self, request: Request<pb::ReadIndexRequest>) -> Answer<pb::ReadIndexResponse> {
        let Reply::ReadIndex(answer) = self.ask(Ask::ReadIndex(request.into_inner())).await? else { return mismatch() };
        Ok(Response::new(answer))
    }
}

type Answer<T> = Result<Response<T>, Status>;

fn mismatch<T>() -> Answer<T> {
    Err(Status::internal("the answer belongs to another kind of call"))
}

/// The calling side of a link. It runs until the connection closes, or the last sender for `calls`
/// is dropped.
struct CallerEnd {
    wire: Framed<Box<dyn Wire>, Frames<pb::LinkAsk, pb::LinkReply>>,
    calls: mpsc::Receiver<Open>,
    /// The callers that wait for answers, by call number.
    in_flight: HashMap<u64, oneshot::Sender<Result<Reply, Status>>>,
    last: u64,
}

impl CallerEnd {
    fn settle(&mut self, reply: pb::LinkReply) {
        let Some(in_flight) = self.in_flight.remove(&reply.call) else { return };
        // The caller may have stopped waiting.
        let _ = in_flight.send(match reply.reply {
            Some(Reply::End(end)) => Err(status(end)),
            Some(reply) => Ok(reply),
            None => Err(Status::unimplemented("the answer comes from a newer version")),
        });
    }

    /// Delivers replies and sends queued calls. Returns `Ready` when the link closes.
    fn poll_on(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Status>> {
        while let Poll::Ready(reply) = self.wire.poll_next_unpin(context) {
            match reply {
                Some(reply) => self.settle(reply?),
                None => return Poll::Ready(Ok(())),
            }
        }
        loop {
            ready!(Pin::new(&mut self.wire).poll_ready(context))?;
            match self.calls.poll_recv(context) {
                Poll::Ready(Some((_, answers))) if answers.is_closed() => {}
                Poll::Ready(Some((ask, answers))) => {
                    self.last += 1;
                    let ask = pb::LinkAsk { call: self.last, ask: Some(ask) };
                    match Pin::new(&mut self.wire).start_send(ask) {
                        Ok(()) => drop(self.in_flight.insert(self.last, answers)),
                        // An oversized call fails without affecting the others.
                        Err(error) => drop(answers.send(Err(error.into()))),
                    }
                }
                Poll::Ready(None) => return Poll::Ready(Ok(())),
                Poll::Pending => break,
            }
        }
        ready!(Pin::new(&mut self.wire).poll_flush(context))?;
        Poll::Pending
    }
}

fn log_end(ended: Result<(), Status>) {
    if let Err(error) = ended {
        tracing::debug!(%error, "a link for calls broke off");
    }
}

/// Answers the calls on a link until it ends.
pub fn answering<W, F>(wire: W, answer: F) -> impl Future<Output = ()> + Send
where
    W: Wire,
    F: FnMut(pb::LinkAsk) -> BoxFuture<'static, pb::LinkReply> + Send + Unpin,
{
    let mut end = ResponderEnd { wire: Framed::new(wire, frames()), answer, open: FuturesUnordered::new() };
    poll_fn(move |context| end.poll_on(context).map(log_end))
}

struct ResponderEnd<W, F> {
    wire: Framed<W, Frames<pb::LinkReply, pb::LinkAsk>>,
    answer: F,
    open: FuturesUnordered<BoxFuture<'static, pb::LinkReply>>,
}

impl<W: Wire, F: FnMut(pb::LinkAsk) -> BoxFuture<'static, pb::LinkReply> + Unpin> ResponderEnd<W, F> {
    /// Reads calls and sends their replies. Returns `Ready` when the link closes.
    fn poll_on(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Status>> {
        loop {
            // Send as many finished replies as the connection accepts.
            ready!(Pin::new(&mut self.wire).poll_ready(context))?;
            while let Poll::Ready(Some(reply)) = self.open.poll_next_unpin(context) {
                Pin::new(&mut self.wire).start_send(reply)?;
                ready!(Pin::new(&mut self.wire).poll_ready(context))?;
            }
            if self.open.len() >= OPEN_MAX {
                break;
            }
            match self.wire.poll_next_unpin(context) {
                Poll::Ready(Some(ask)) => {
                    let open = (self.answer)(ask?);
                    self.open.push(open);
                }
                Poll::Ready(None) => return Poll::Ready(Ok(())),
                Poll::Pending => break,
            }
        }
        ready!(Pin::new(&mut self.wire).poll_flush(context))?;
        Poll::Pending
    }
}
