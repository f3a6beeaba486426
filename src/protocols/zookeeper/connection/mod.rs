//! The task of one connection.
//!
//! Each time the task wakes, it does these steps:
//!
//! 1. Read requests.
//! 2. Renew the session.
//! 3. Collect the replies to the group of writes that is in flight.
//! 4. Answer the requests at the head of the queue.
//! 5. Propose the next group of writes.
//! 6. Send all output in one write to the socket, unless it has only events and [pauses](pause).

mod answers;
mod groups;
mod pause;
mod queue;
mod user;
mod watching;

use std::{
    future::poll_fn,
    net::SocketAddr,
    sync::{Arc, atomic::Ordering},
    task::{Context, Poll},
    time::Duration,
};

use bytes::Buf as _;
use futures::{FutureExt as _, future::BoxFuture};
use ringfence_core::Revision;
use ringfence_replica::tunable;
use ringfence_service::{
    InOrder, ReplyRoom, Service, ServiceError,
    metrics::{Outcome, ZOOKEEPER},
};
use ringfence_zookeeper_wire::{Malformed, Request, op, peek_frame};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    time::{Instant, sleep},
};

use self::{pause::EventPause, queue::Queue};
use crate::{
    client::{Client, Closed},
    frontend::Frontend,
    handshake::{self, Admitted},
    lease::{self, Lease},
    limits::{BUFFER_BYTES_FREE, BUFFER_BYTES_SHARED, OUTPUT_BYTES_MAX, QUEUE_REQUESTS_MAX, REQUEST_BYTES_EXTRA},
    login::{Certificate, Login},
    reads::Answer,
    refusals::Limit,
    socket::Socket,
    traffic::{Traffic, method},
};

/// How often a read-only connection checks whether the member has a majority again.
const MAJORITY_CHECK_EVERY: Duration = Duration::from_millis(500);

/// Serves a client at `address` with the permissions of `service`, until either side closes the
/// connection or the member stops.
pub fn serve(
    frontend: Arc<Frontend>,
    service: Service,
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    address: SocketAddr,
    certificate: Option<&Certificate>,
) -> BoxFuture<'static, ()> {
    let stopping = service.stopping();
    let socket = Socket::new(Box::new(stream), service.meter().clone());
    let login = Login::new(address.ip(), certificate, &frontend.settings.logins);
    futures::future::select(stopping, run(frontend, service, socket, address, login)).map(drop).boxed()
}

fn run(
    frontend: Arc<Frontend>,
    service: Service,
    mut socket: Socket,
    address: SocketAddr,
    mut login: Login,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let Some(admitted) = Box::pin(handshake::greet(&frontend, &service, &mut socket, address, &mut login)).await
        else {
            return socket.finish().await;
        };
        let mut connection = Connection::new(&frontend, &service, &mut socket, admitted, login);
        let patience = lease::patience(connection.client.timeout);
        let why =
            patience.scope(poll_fn(|context| connection.turn(context).err().map_or(Poll::Pending, Poll::Ready))).await;
        connection.report(why);
        let keeps_session = !connection.closes_session && !matches!(why, Closed::SessionGone | Closed::Silent);
        if let Some(renewal) = connection.lease.owed().filter(|_| keeps_session) {
            tokio::spawn(renewal);
        }
        drop(connection);
        if why == Closed::ByClient {
            socket.finish().await;
        }
    })
}

/// The outcome of whatever the request at the head of the queue was waiting for.
enum Waited {
    /// This member has caught up with the cluster. Requests numbered up to this value need no
    /// further catch-up.
    Synced(u64),
    /// The rate limit allows the caller another request.
    Rested,
    /// A long read, or one that waited for room, has finished with this answer.
    Read(Revision, Answer, Option<ReplyRoom>),
}

struct Connection<'a> {
    frontend: &'a Frontend,
    /// Acts for the connection's present user.
    service: Arc<Service>,
    /// Acts for the connection's certificate, or for the anonymous user.
    connected: &'a Service,
    /// The rules' revision and the feature level at which the SASL login's user was last looked up.
    user_looked_up: Option<(u64, u32)>,
    /// Gives the session to the present user.
    adoption: Option<BoxFuture<'static, Result<(), ServiceError>>>,
    socket: &'a mut Socket,
    client: Arc<Client>,
    login: Login,
    lease: Lease,
    /// Resolves when the member has lacked its majority for too long or, for a read-only
    /// connection, regains it. The connection then closes.
    contact: BoxFuture<'a, Closed>,
    queue: Queue,
    /// The xids of unanswered pings, which bypass the queue.
    pings: Vec<i32>,
    /// The writes in flight.
    group: Option<BoxFuture<'a, Result<InOrder, ServiceError>>>,
    /// A task in progress that counts the nodes of a subtree that has a quota. The next group of
    /// writes waits for the count.
    counting: Option<BoxFuture<'a, Result<(), ServiceError>>>,
    /// The sequence number of the next write.
    sequence: u64,
    /// The pending wait of the request at the head of the queue, if any.
    wait: Option<BoxFuture<'a, Result<Waited, ServiceError>>>,
    /// The number of the newest request that arrived before this member's last catch-up with the
    /// cluster. Requests up to that number need no further catch-up.
    synced: u64,
    /// The zxid that replies carry. All events up to that zxid are already in the output.
    seen: Revision,
    /// No more requests are read. The connection closes once all queued requests are answered.
    input_ended: bool,
    closes_session: bool,
    /// This connection's share of `Frontend::buffered`.
    buffered: usize,
    traffic: Traffic,
    pause: EventPause,
}

impl<'a> Connection<'a> {
    fn new(
        frontend: &'a Frontend,
        service: &'a Service,
        socket: &'a mut Socket,
        admitted: Admitted,
        login: Login,
    ) -> Self {
        let Admitted { client, sequence, seen, renewed } = admitted;
        let contact = match client.read_only {
            true => majority_returns(service).boxed(),
            false => service
                .leaving_after(lease::patience(client.timeout), Duration::ZERO)
                .map(|_| Closed::Unavailable)
                .boxed(),
        };
        Self {
            frontend,
            service: Arc::new(service.clone()),
            connected: service,
            user_looked_up: None,
            adoption: None,
            socket,
            login,
            lease: Lease::new(service.clone(), client.clone(), renewed),
            client,
            contact,
            queue: Queue::default(),
            pings: Vec::new(),
            group: None,
            counting: None,
            sequence,
            wait: None,
            synced: 0,
            seen,
            input_ended: false,
            closes_session: false,
            buffered: 0,
            traffic: Traffic::default(),
            pause: EventPause::default(),
        }
    }

    fn turn(&mut self, context: &mut Context<'_>) -> Result<(), Closed> {
        self.client.waker.register(context.waker());
        if let Poll::Ready(why) = self.contact.poll_unpin(context) {
            return Err(why);
        }
        let now = Instant::now();
        if let Err(malformed) = self.receive(context, now) {
            let (log, address) = (&self.frontend.log, self.client.address);
            match malformed {
                Malformed::TOO_LONG => {
                    log.limit(address, &Limit::RequestBytes(self.frontend.settings.request_bytes_max))
                }
                _ => log.closing(address, malformed),
            }
            self.input_ended = true;
        }
        let input_was_full = self.is_input_full();
        let has_requests = !self.queue.slots().is_empty() || !self.pings.is_empty() || self.input_ended;
        let sent = self.traffic.sent;
        match self.lease.poll(context, now) {
            // A renewal can fail because the client has just closed its own session. Stay open,
            // since the client still needs the reply to its `closeSession`.
            Err(Closed::SessionGone) if self.closes_session => context.waker().wake_by_ref(),
            polled => polled?,
        }
        loop {
            self.collect_group(context)?;
            if !self.lease.is_overdue(now) {
                self.answer(context)?;
            }
            if !self.start_group(context)? {
                break;
            }
        }
        let output_was_full = self.is_output_full();
        let waits = if has_requests || output_was_full {
            self.pause.asked();
            false
        } else {
            self.pause.holds((self.traffic.sent - sent) as usize, || self.frontend.watches.0.lock().count, context)
        };
        let is_sent = !waits && self.socket.poll_send(context)?.is_ready();
        self.count_buffers()?;
        if self.input_ended && is_sent && self.queue.slots().is_empty() {
            return Err(Closed::ByClient);
        }
        // More work is possible. Wake this task again instead of looping, so that other connections
        // run first.
        if (input_was_full && !self.is_input_full()) || (output_was_full && !self.is_output_full()) {
            context.waker().wake_by_ref();
        }
        Ok(())
    }

    fn is_input_full(&self) -> bool {
        self.queue.is_full() || self.pings.len() >= QUEUE_REQUESTS_MAX
    }

    fn is_output_full(&self) -> bool {
        self.socket.output.len() >= tunable("output-bytes", OUTPUT_BYTES_MAX)
    }

    /// Reads requests until the socket has no more or the queue is full.
    fn receive(&mut self, context: &mut Context<'_>, now: Instant) -> Result<(), Malformed> {
        let bytes_max = self.frontend.settings.request_bytes_max as usize + REQUEST_BYTES_EXTRA;
        while !self.input_ended && !self.is_input_full() {
            let Some(body) = peek_frame(&self.socket.input, bytes_max)? else {
                let Poll::Ready(received) = self.socket.poll_receive(context) else { break };
                self.input_ended = received.is_err();
                continue;
            };
            let ((xid, request), bytes) = (Request::decode(body)?, body.len());
            self.socket.input.advance(4 + bytes);
            self.traffic.received += 1;
            self.lease.heard = true;
            match request {
                Ok(Request::CloseSession) => (self.closes_session, self.input_ended) = (true, true),
                // As ZooKeeper does, the server answers an unknown operation and then closes the
                // connection.
                Ok(Request::Unknown { op }) if op != op::RECONFIG => {
                    self.frontend.log.closing(self.client.address, format_args!("its operation {op} is unknown"));
                    self.input_ended = true;
                }
                _ => {}
            }
            match request {
                Ok(Request::Ping) => self.pings.push(xid),
                request => self.queue.push(xid, request, now, self.client.read_only),
            }
        }
        Ok(())
    }

    /// Publishes the traffic counters, and accounts for the buffers. Fails if this connection's
    /// buffers have grown while the total for all connections is over its limit.
    fn count_buffers(&mut self) -> Result<(), Closed> {
        self.traffic.queued = self.queue.slots().len();
        *self.client.traffic.lock() = self.traffic;
        let bytes = self.socket.input.len() + self.queue.bytes() + self.socket.uncounted_output();
        let bytes = (bytes + self.client.notice_bytes()?).saturating_sub(BUFFER_BYTES_FREE);
        let before = std::mem::replace(&mut self.buffered, bytes);
        if bytes < before {
            self.frontend.buffered.fetch_sub(before - bytes, Ordering::Relaxed);
        } else if bytes > before
            && self.frontend.buffered.fetch_add(bytes - before, Ordering::Relaxed) > BUFFER_BYTES_SHARED
        {
            return Err(Closed::Overflow);
        }
        Ok(())
    }

    /// Logs why the connection closed, and counts its unanswered requests in the metrics.
    fn report(&self, why: Closed) {
        tracing::debug!(client = %self.client.address, ?why, "a ZooKeeper connection has closed");
        if why == Closed::Overflow {
            let why = "its watches, or its unread replies and events, are over a limit that no setting changes";
            self.frontend.log.closing(self.client.address, why);
        }
        let outcome = if why == Closed::ByClient { Outcome::Cancelled } else { Outcome::Failed };
        for slot in self.queue.slots() {
            ZOOKEEPER.ended(method(slot.op), outcome, slot.arrived.elapsed());
            self.service.meter().count(&ZOOKEEPER, method(slot.op), outcome);
        }
    }
}

impl Drop for Connection<'_> {
    fn drop(&mut self) {
        self.frontend.buffered.fetch_sub(self.buffered, Ordering::Relaxed);
        self.frontend.watches.leave(&self.client);
    }
}

async fn majority_returns(service: &Service) -> Closed {
    loop {
        sleep(MAJORITY_CHECK_EVERY).await;
        match service.catch_up().await {
            Ok(()) => return Closed::Writable,
            Err(error @ ServiceError::Apart(_)) => return unavailable(error),
            Err(_) => {}
        }
    }
}

fn unavailable(error: ServiceError) -> Closed {
    tracing::debug!(%error, "a ZooKeeper request gets no answer");
    Closed::Unavailable
}
