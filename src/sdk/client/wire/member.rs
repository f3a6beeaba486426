//! All connections to one member.
//!
//! Short calls share one connection. Calls that stay open (watches, observers, waits) use separate
//! connections, with a limited number of calls on each. On a shared connection, long calls could
//! delay a short call or a renewal in two ways: a server limits the streams per connection, and an
//! unread stream uses up part of its connection's flow-control window.
//!
//! Large requests and reads have a connection too. On a narrow link, a renewal would otherwise wait
//! behind their bytes.

use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use futures::{FutureExt as _, StreamExt as _, future::BoxFuture};
use parking_lot::Mutex;
#[cfg(madsim)]
use ringfence_probes::marks;
use ringfence_proto::v1::{WatchCreate, WatchRequest, watch_client::WatchClient, watch_request};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, mpsc},
    time::Instant,
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, transport::Endpoint};

use super::{
    address::Address,
    dial::{self, Caller, Channel, Dialer, Lookup},
    links::{Links, OpenWatch},
    millis::millis,
    progress::Progress,
    remark::Remark,
    requests::{MESSAGE_BYTES_MAX, UnaryRequest},
};

/// Maximum number of long calls on one connection: half of a gRPC server's usual limit.
const LONG_CALLS_MAX: usize = 100;
/// Keepalives detect a dead peer, even on an idle connection.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(3);
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(3);
/// On the connection for large calls, a ping waits behind all uploads. There, the calls notice
/// silence themselves.
const BULK_KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(300);
/// A request of this size is an upload.
const UPLOAD_BYTES_MIN: usize = 60 << 10;
/// A member's timeout includes the time in which the request arrives, so it grows by the time that
/// all open uploads take at this rate.
const UPLOAD_BYTES_PER_SECOND_MIN: u32 = 16 << 10;
/// The flow-control window of a long call. It is small compared with the connection's window, so
/// that an unread stream stalls only itself.
const LONG_WINDOW_BYTES: u32 = 128 * 1024;
/// The flow-control window of a short call. The largest usual answer fits into it, so that a member
/// on a high-latency network doesn't have to wait for window updates.
const SHORT_WINDOW_BYTES: u32 = 4 * 1024 * 1024;
const CONNECTION_WINDOW_BYTES: u32 = 16 * 1024 * 1024;

/// The links and gRPC connections to one member. They connect on first use, and reconnect after a
/// break.
#[derive(Debug)]
pub(crate) struct Member {
    /// Held during a liveness check, so that concurrent callers share its result.
    pub(crate) liveness_check: tokio::sync::Mutex<()>,
    pub(crate) progress: Progress,
    lookup: Lookup,
    /// The bytes of the unanswered uploads.
    uploads: AtomicUsize,
    bulk: Mutex<Option<Channel>>,
    address: Address,
    dialer: Dialer,
    links: Links,
    /// The connection for short calls, and when it was created.
    short: Mutex<(Channel, Instant)>,
    long: Mutex<VecDeque<SharedConnection>>,
}

/// A connection for calls that stay open.
#[derive(Debug)]
struct SharedConnection {
    channel: Channel,
    slots: Arc<Semaphore>,
}

/// A slot for one long call on a connection. Dropping it frees the slot.
#[derive(Debug)]
pub(crate) struct LongCall {
    pub(crate) channel: Channel,
    _permit: OwnedSemaphorePermit,
}

impl Member {
    /// Creates the connections to a member. Must be called within the runtime.
    pub(super) fn new(address: Address, dialer: Dialer) -> Self {
        let progress = Progress::default();
        let short = dialer.channel(endpoint(&address, SHORT_WINDOW_BYTES), &progress);
        Self {
            liveness_check: tokio::sync::Mutex::default(),
            links: Links::new(&dialer, &address, &progress),
            progress,
            lookup: Lookup::begin(&address),
            uploads: AtomicUsize::new(0),
            bulk: Mutex::default(),
            address,
            dialer,
            short: Mutex::new((short, Instant::now())),
            long: Mutex::default(),
        }
    }

    pub(crate) fn address(&self) -> &Address {
        &self.address
    }

    /// Whether the first lookup of the member's name is still running.
    pub(crate) fn awaits_lookup(&self) -> bool {
        self.lookup.is_running()
    }

    pub(crate) fn has_uploads(&self) -> bool {
        self.uploads.load(Ordering::Relaxed) > 0
    }

    /// Makes later large calls use a new connection, since the present one may be dead.
    pub(crate) fn note_silence(&self) {
        *self.bulk.lock() = None;
    }

    /// Whether an HTTP proxy seems to be in between, since links don't pass one.
    pub(crate) fn is_proxied(&self) -> bool {
        self.links.are_missing()
    }

    /// Makes later calls use new connections, to the name's next address. Does nothing if that has
    /// happened since `sent`, when the unanswered call was sent. Open calls continue.
    pub(crate) fn dial_again(&self, sent: Instant) {
        {
            let mut short = self.short.lock();
            if short.1 > sent {
                return;
            }
            *short = (self.dialer.channel(endpoint(&self.address, SHORT_WINDOW_BYTES), &self.progress), Instant::now());
        }
        Lookup::prefer_next_address(&self.address);
        self.links.retire();
        self.long.lock().clear();
        self.note_silence();
    }

    fn bulk(&self) -> Channel {
        let connect = || {
            let endpoint = endpoint(&self.address, SHORT_WINDOW_BYTES).keep_alive_timeout(BULK_KEEPALIVE_TIMEOUT);
            self.dialer.channel(endpoint, &self.progress)
        };
        self.bulk.lock().get_or_insert_with(connect).clone()
    }

    /// Makes a short call, on a link if possible. Dropping the future cancels the call at the
    /// member too. The future is boxed to keep the futures of applications small and quick to
    /// compile.
    pub(crate) fn ask<'a, Q: UnaryRequest>(
        &'a self,
        request: Q,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Q::Answer, Status>> {
        self.ask_for(false, request, timeout)
    }

    /// Like [`Member::ask`]. A session's calls use the link only if they serve plain writes, which
    /// have a link anyway. Any other session has a gRPC connection for its stream of renewals.
    pub(crate) fn ask_for<'a, Q: UnaryRequest>(
        &'a self,
        is_plain_write: bool,
        request: Q,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Q::Answer, Status>> {
        let asked = async move {
            let tries_link = is_plain_write || !Q::manages_session();
            let answer = if tries_link { self.links.ask(&request, Some(timeout)).await } else { None };
            #[cfg(madsim)]
            dial::took(answer.is_some(), [marks::CALL_ON_LINK, marks::CALL_OVER_GRPC]);
            let bytes = request.encoded_len();
            if let Some(answer) = answer {
                // The requests that wait behind this one on the link have moved up.
                return answer.inspect(|_| self.progress.moved(bytes));
            }
            let upload = (bytes >= UPLOAD_BYTES_MIN).then(|| Upload::begin(&self.uploads, bytes));
            let (channel, timeout) = if upload.is_some() || Q::reads_much() {
                let ahead = self.uploads.load(Ordering::Relaxed) as u64;
                (self.bulk(), timeout + Duration::from_secs(ahead) / UPLOAD_BYTES_PER_SECOND_MIN)
            } else {
                (self.channel(), timeout)
            };
            let over_grpc = |request, caller| over_grpc(channel.clone(), Request::new(request), Some(timeout), caller);
            dial::send(&self.address, request, over_grpc).await
        };
        asked.boxed()
    }

    /// Like [`Member::ask`], for a close or a release. One with a cause uses gRPC, because a call
    /// on a link has no metadata.
    pub(crate) fn release<Q: UnaryRequest>(
        &self,
        request: Q,
        cause: Option<Remark>,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<Q::Answer, Status>> {
        let Some(cause) = cause else { return self.ask(request, timeout) };
        let over_grpc = move |request, caller| {
            let mut request = Request::new(request);
            cause.mark(&mut request);
            over_grpc(self.channel(), request, Some(timeout), caller)
        };
        dial::send(&self.address, request, over_grpc).boxed()
    }

    /// Makes a call that may stay open for a long time. Uses the link while it has capacity, and
    /// gRPC otherwise.
    pub(crate) async fn wait<Q: UnaryRequest>(
        &self,
        request: Q,
        timeout: Option<Duration>,
    ) -> Result<Q::Answer, Status> {
        let answer = self.links.wait(&request, timeout).await;
        #[cfg(madsim)]
        dial::took(answer.is_some(), [marks::CALL_ON_LINK, marks::CALL_OVER_GRPC]);
        if let Some(answer) = answer {
            return answer;
        }
        let call = self.long();
        dial::wait(&self.address, |caller| over_grpc(call.channel.clone(), Request::new(request), timeout, caller))
            .await
    }

    /// Opens a watch on its own link, or over gRPC if no link is available or wanted.
    pub(crate) async fn watch(&self, create: WatchCreate, shares_connection: bool) -> Result<OpenWatch, Status> {
        let create = WatchRequest { request: Some(watch_request::Request::Create(create)) };
        let answers = if shares_connection { None } else { self.links.watch(create.clone()).await? };
        #[cfg(madsim)]
        dial::took(answers.is_some(), [marks::WATCH_ON_LINK, marks::WATCH_OVER_GRPC]);
        if let Some(answers) = answers {
            return Ok(answers);
        }
        let call = self.long();
        let mut client = WatchClient::new(call.channel.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX);
        // Keep the request stream open, because closing it would end the watch.
        let (open, more) = mpsc::channel(1);
        let requests = tokio_stream::once(create).chain(ReceiverStream::new(more));
        let answers = client.watch(requests).await?.into_inner();
        let kept = move |answer| {
            let _ = &call;
            answer
        };
        Ok((open, answers.map(kept).boxed()))
    }

    /// The connection for short calls, which low-volume streams may also use.
    pub(crate) fn channel(&self) -> Channel {
        self.short.lock().0.clone()
    }

    /// Reserves a slot for a long gRPC call, on a new connection if necessary.
    pub(crate) fn long(&self) -> LongCall {
        let mut connections = self.long.lock();
        loop {
            for _ in 0..connections.len() {
                let SharedConnection { channel, slots } = &connections[0];
                if let Ok(permit) = slots.clone().try_acquire_owned() {
                    return LongCall { channel: channel.clone(), _permit: permit };
                }
                // Full connections go last, so that the next call needn't try them all again.
                connections.rotate_left(1);
            }
            let channel = self.dialer.channel(endpoint(&self.address, LONG_WINDOW_BYTES), &self.progress);
            connections.push_front(SharedConnection { channel, slots: Arc::new(Semaphore::new(LONG_CALLS_MAX)) });
        }
    }
}

/// Counts a request among a member's uploads until it is dropped.
struct Upload<'a> {
    total: &'a AtomicUsize,
    bytes: usize,
}

impl<'a> Upload<'a> {
    fn begin(total: &'a AtomicUsize, bytes: usize) -> Self {
        total.fetch_add(bytes, Ordering::Relaxed);
        Self { total, bytes }
    }
}

impl Drop for Upload<'_> {
    fn drop(&mut self) {
        self.total.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

async fn over_grpc<Q: UnaryRequest>(
    channel: Channel,
    mut request: Request<Q>,
    timeout: Option<Duration>,
    caller: Caller,
) -> Result<Q::Answer, Status> {
    if let Some(timeout) = timeout {
        request.set_timeout(Duration::from_millis(millis(timeout)));
    }
    Q::over_grpc(channel, caller.sign(request)).await.map(Response::into_inner)
}

fn endpoint(address: &Address, window: u32) -> Endpoint {
    Endpoint::from(address.uri().clone())
        .tcp_nodelay(true)
        .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
        .keep_alive_timeout(KEEPALIVE_TIMEOUT)
        .keep_alive_while_idle(true)
        .initial_stream_window_size(window)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
}
