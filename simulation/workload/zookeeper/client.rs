//! A ZooKeeper client that records its messages. Like the Java client, it pings, disconnects from a
//! server that stays silent, and restores its watches on a new connection.
//!
//! Methods return `None` when the connection is lost.

use std::{
    collections::{BTreeSet, VecDeque},
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use ringfence_probes::{
    hit,
    hooks::{Happening, happened},
    tcp::TcpStream,
};
use ringfence_zookeeper_wire::{
    ConnectRequest, ConnectResponse, FRAME_BYTES_MAX, Reply, Request::Ping, Response, op, take_frame, xid,
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    time::{Instant, timeout},
};

use super::{marks, wire};
use crate::{
    history::{
        ClientId, Recorded, Recorder, Server,
        zookeeper::{Answer, Connection, EventKind, Message, Request, WatchKind},
    },
    workload::worker::Worker,
    world::zookeeper_address,
};

/// A node whose children are ephemeral. The children are deleted only when their sessions end.
pub(super) const GROUP: &str = "/group";
const TIMEOUT_MS: u64 = 4_500;
const PING_AFTER: Duration = Duration::from_millis(TIMEOUT_MS / 3);
const SILENCE_MAX: Duration = Duration::from_millis(TIMEOUT_MS * 2 / 3);

/// The state that outlasts a connection.
#[derive(Default)]
pub(in crate::workload) struct Session {
    /// Replaces the usual timeout.
    timeout_ms: Option<u64>,
    id: i64,
    password: Bytes,
    last_zxid: u64,
    last_xid: i32,
    watches: BTreeSet<(WatchKind, String)>,
    /// The previous connection. It is kept open, so that the previous server keeps processing the
    /// requests in flight.
    former: Option<TcpStream>,
}

/// A session with a connection.
pub(in crate::workload) struct Client<'a> {
    session: &'a mut Session,
    socket: Socket,
    recorded: Recorded<Connection>,
    /// The requests that await a reply, each with its xid and operation code.
    unanswered: VecDeque<(i32, i32, Request)>,
}

struct Socket {
    stream: TcpStream,
    received: BytesMut,
    last_sent: Instant,
    last_heard: Instant,
}

impl Socket {
    async fn open(server: Server) -> Option<Self> {
        let stream = timeout(PING_AFTER, TcpStream::connect(zookeeper_address(server).to_string())).await.ok()?.ok()?;
        Some(Self { stream, received: BytesMut::new(), last_sent: Instant::now(), last_heard: Instant::now() })
    }

    async fn write(&mut self, encode: impl FnOnce(&mut BytesMut)) -> Option<()> {
        let mut frames = BytesMut::new();
        encode(&mut frames);
        self.last_sent = Instant::now();
        timeout(SILENCE_MAX, self.stream.write_all(&frames)).await.ok()?.ok()
    }

    /// Reads a frame. Cancel safe.
    async fn read(&mut self) -> Option<Bytes> {
        loop {
            if let Some(body) = take_frame(&mut self.received, FRAME_BYTES_MAX).expect("a server sends valid frames") {
                self.last_heard = Instant::now();
                return Some(body);
            }
            let patience = SILENCE_MAX.checked_sub(self.last_heard.elapsed())?;
            timeout(patience, self.stream.read_buf(&mut self.received)).await.ok()?.ok().filter(|bytes| *bytes > 0)?;
        }
    }
}

impl Session {
    pub fn lasting(timeout_ms: u64) -> Self {
        Self { timeout_ms: Some(timeout_ms), ..Self::default() }
    }

    /// Connects to any server, after a short pause.
    pub async fn connect_anywhere(&mut self, worker: &mut Worker) -> Option<Client<'_>> {
        tokio::time::sleep(worker.time(1.0, 500.0)).await;
        let server = worker.any_server()?;
        self.connect(worker.recorder().clone(), worker.me(), server).await
    }

    pub async fn connect(&mut self, recorder: Recorder, client: ClientId, server: Server) -> Option<Client<'_>> {
        let mut socket = Socket::open(server).await?;
        let request = ConnectRequest {
            last_zxid: self.last_zxid as i64,
            timeout_ms: self.timeout_ms.unwrap_or(TIMEOUT_MS) as i32,
            session: self.id,
            password: self.password.clone(),
            read_only: Some(false),
        };
        let greeted = recorder.now();
        socket.write(|out| request.encode(out)).await?;
        let response = ConnectResponse::decode(&socket.read().await?).expect("a server sends a valid handshake");
        if response.timeout_ms == 0 {
            hit(marks::EXPIRED);
            let id = self.id as u64;
            let has_ended = recorder.read(|history| history.entries.values().any(|entry| entry.expired.contains(&id)));
            assert!(has_ended, "server {server} says that session {id} has expired, but the log doesn't");
            self.forget();
            return None;
        }
        if self.id == response.session {
            hit(marks::MOVED);
        }
        (self.id, self.password) = (response.session, response.password);
        let (session, last_zxid, watches) = (self.id as u64, self.last_zxid, Vec::from_iter(self.watches.clone()));
        let timeout_ms = response.timeout_ms as u64;
        let connection =
            Connection { client, server, session, timeout_ms, greeted, last_zxid, ..Connection::default() };
        let recorded = recorder.push(|history| &mut history.zookeeper, connection);
        let mut client = Client { session: self, socket, recorded, unanswered: VecDeque::new() };
        if !watches.is_empty() {
            client.send(vec![Request::SetWatches { zxid: last_zxid, watches }]).await?;
        }
        Some(client)
    }

    /// Makes the next connection open a new session.
    fn forget(&mut self) {
        *self = Self { last_zxid: self.last_zxid, ..Self::default() };
    }
}

impl Client<'_> {
    pub fn last_zxid(&self) -> u64 {
        self.session.last_zxid
    }

    pub fn record(&self, message: Message) {
        self.recorded.update(|connection, at| connection.messages.push((at, message)));
    }

    /// Sends requests together, without waiting for replies.
    pub async fn send(&mut self, requests: Vec<Request>) -> Option<()> {
        let mut frames = BytesMut::new();
        for request in requests {
            self.session.last_xid += 1;
            let xid =
                if matches!(request, Request::SetWatches { .. }) { xid::SET_WATCHES } else { self.session.last_xid };
            let on_wire = wire::request(request.clone());
            on_wire.encode(xid, &mut frames);
            self.unanswered.push_back((xid, on_wire.op(), request.clone()));
            self.record(Message::Request { xid, request });
        }
        self.socket.write(|out| *out = frames).await
    }

    /// Sends a request, and waits for all replies. Returns the last reply.
    pub async fn call(&mut self, request: Request) -> Option<Answer> {
        self.send(vec![request]).await?;
        loop {
            if let Some(Message::Reply { answer, .. }) = self.receive(PING_AFTER).await?
                && self.unanswered.is_empty()
            {
                return Some(answer);
            }
        }
    }

    /// Reads messages until `time` has passed, or until `wanted` returns true for a message.
    pub async fn listen(&mut self, time: Duration, wanted: fn(&Message) -> bool) -> Option<()> {
        let start = Instant::now();
        while start.elapsed() < time {
            if self.receive(time.saturating_sub(start.elapsed())).await?.as_ref().is_some_and(wanted) {
                break;
            }
        }
        Some(())
    }

    pub async fn ping(&mut self) -> Option<()> {
        self.recorded.update(|connection, at| connection.pings.push(at));
        self.socket.write(|out| Ping.encode(xid::PING, out)).await
    }

    /// Waits for one reply or event, for at most `patience`. May return early without a message.
    async fn receive(&mut self, patience: Duration) -> Option<Option<Message>> {
        if self.socket.last_sent.elapsed() >= PING_AFTER {
            self.ping().await?;
        }
        let patience = patience.min(PING_AFTER.saturating_sub(self.socket.last_sent.elapsed()));
        let Ok(body) = timeout(patience, self.socket.read()).await else { return Some(None) };
        Some(self.decode(&body?).inspect(|message| self.record(message.clone())))
    }

    /// Decodes a message and updates the session. Returns nothing for the reply to a ping.
    fn decode(&mut self, body: &[u8]) -> Option<Message> {
        // Find the request by its xid, even if the reply is out of order. The checkers verify the
        // order.
        let index = self.unanswered.iter().position(|(xid, ..)| body.starts_with(&xid.to_be_bytes()));
        let asked = index.and_then(|index| self.unanswered.remove(index));
        let op = asked.as_ref().map_or(op::PING, |(_, op, _)| *op);
        let Reply { xid, zxid, result } = Reply::decode(body, op).expect("a server sends valid replies");
        let answer = match (asked, result) {
            (_, Ok(Response::Event(event))) => {
                let is_restoring = matches!(self.unanswered.front(), Some((xid::SET_WATCHES, ..)));
                hit(if is_restoring { marks::MISSED_EVENT } else { marks::EVENT });
                let kind = wire::event_kind(event.kind);
                if is_restoring && kind == EventKind::Children && event.path == GROUP {
                    hit(marks::MISSED_EPHEMERAL);
                }
                self.session.watches.retain(|(watch, path)| watch.persists() || !watch.gets(path, kind, &event.path));
                return Some(Message::Event(kind, event.path));
            }
            (None, _) if xid == xid::PING => {
                self.recorded.update(|connection, at| {
                    connection.pongs.push(at);
                    connection.pong_zxids.push(u64::try_from(zxid).unwrap_or_default());
                });
                return None;
            }
            (None, _) => Answer::Done,
            (Some((.., request)), result) => {
                let answer = wire::answer(&request, result);
                self.session.watches.extend(request.watch(&answer).map(|(kind, path)| (kind, path.to_owned())));
                answer
            }
        };
        hit(marks::REPLIED);
        happened(Happening::ClientAnswered);
        let zxid = u64::try_from(zxid).unwrap_or_default();
        self.session.last_zxid = self.session.last_zxid.max(zxid);
        Some(Message::Reply { xid, zxid, answer })
    }

    /// Leaves the connection. Usually the session continues; sometimes the client closes the
    /// session, or stays disconnected until the session expires.
    pub async fn leave(self, worker: &mut Worker) {
        if worker.stopped() || worker.chance(0.1) {
            self.close().await;
            return;
        }
        if self.unanswered.iter().any(|(.., request)| matches!(request, Request::Write(_))) {
            hit(marks::UNANSWERED);
        }
        self.session.former = worker.chance(0.4).then_some(self.socket.stream);
        if worker.chance(0.3) {
            worker.stop().sleep(worker.time(TIMEOUT_MS as f64 / 2.0, 2.0 * TIMEOUT_MS as f64)).await;
        }
    }

    pub async fn close(mut self) -> Option<Answer> {
        let answer = self.call(Request::Close).await;
        self.session.forget();
        answer
    }
}
