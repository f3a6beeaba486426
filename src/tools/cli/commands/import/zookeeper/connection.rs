//! A small ZooKeeper client: one session on one connection, with pipelined requests.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use ringfence_tls::Connector;
use ringfence_zookeeper_wire::{ConnectRequest, ConnectResponse, Reply, Request, Response, code, take_frame, xid};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::commands::import::error::ImportError;

/// The session timeout, which is ZooKeeper's default maximum. The timeout must be long, because the
/// import sends no pings while it waits for the cluster.
const SESSION_TIMEOUT_MS: i32 = 40_000;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
const SILENCE_MAX: Duration = Duration::from_secs(20);
/// Maximum size of a reply. It is large because a list of children always comes in one reply.
const REPLY_BYTES_MAX: usize = 256 << 20;
/// Maximum number of changed paths to remember. If more paths change, the import walks the whole
/// tree instead, which at that point is no more expensive.
const CHANGED_MAX: usize = 1_000_000;

/// A response, or ZooKeeper's error code.
pub type Answer = Result<Response, i32>;

trait Stream: AsyncRead + AsyncWrite + Unpin {}
impl<T: AsyncRead + AsyncWrite + Unpin> Stream for T {}

/// The settings for reaching an ensemble.
pub struct Dialer {
    pub hosts: Vec<String>,
    pub tls: Option<Connector>,
    /// The `user:password` pairs for the `digest` authentication scheme.
    pub logins: Vec<String>,
}

impl Dialer {
    /// Opens a session on the first host that serves clients.
    pub async fn connect(&self) -> Result<Connection, ImportError> {
        let mut causes = Vec::new();
        for host in &self.hosts {
            match within(HANDSHAKE_TIMEOUT, self.connect_to(host)).await {
                Ok(connection) => return Ok(connection),
                Err(error) if matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::InvalidData) => {
                    causes.push(format!("{host}: {error} (check the port, its TLS settings and the quorum)"));
                }
                Err(error) => causes.push(format!("{host}: {error}")),
            }
        }
        Err(ImportError::Transient(format!("ZooKeeper can't be reached: {}", causes.join("; "))))
    }

    async fn connect_to(&self, host: &str) -> io::Result<Connection> {
        let stream: Box<dyn Stream> = match &self.tls {
            // ZooKeeper ignores the ALPN protocol name, so any name works.
            Some(tls) => Box::new(tls.dial(host, b"zookeeper").await.map_err(io::Error::other)?),
            None => {
                let stream = TcpStream::connect(host).await?;
                stream.set_nodelay(true)?;
                Box::new(stream)
            }
        };
        let (host, received, changed) = (host.to_owned(), BytesMut::new(), Some(BTreeSet::new()));
        let mut connection = Connection { host, session: 0, zxid: 0, stream, received, xid: 0, changed };
        connection.handshake().await?;
        for login in &self.logins {
            let auth = Request::Auth { scheme: "digest".to_owned(), credentials: login.clone().into() };
            if let Some(Err(code)) = connection.exchange(&[auth]).await?.pop() {
                return Err(io::Error::other(code::describe(code)));
            }
        }
        Ok(connection)
    }
}

pub struct Connection {
    pub host: String,
    pub session: i64,
    /// The newest zxid in any reply.
    pub zxid: i64,
    stream: Box<dyn Stream>,
    received: BytesMut,
    xid: i32,
    changed: Option<BTreeSet<String>>,
}

impl Connection {
    /// Sends all requests at once, and returns their answers in order.
    pub async fn ask_all(&mut self, requests: &[Request]) -> Result<Vec<Answer>, ImportError> {
        let answers = self.exchange(requests).await;
        answers.map_err(|error| ImportError::Transient(format!("lost ZooKeeper at {}: {error}", self.host)))
    }

    pub async fn ask(&mut self, request: Request) -> Result<Answer, ImportError> {
        Ok(self.ask_all(&[request]).await?.pop().unwrap_or(Err(code::SYSTEM)))
    }

    /// Returns the paths that watch events have reported since the last call, or `None` if there
    /// were too many paths to remember.
    pub fn take_changed(&mut self) -> Option<BTreeSet<String>> {
        self.changed.replace(BTreeSet::new())
    }

    /// Closes the session. Errors are ignored, because the session then expires.
    pub async fn close(&mut self) {
        let _ = self.exchange(&[Request::CloseSession]).await;
    }

    async fn handshake(&mut self) -> io::Result<()> {
        let (mut frame, password) = (BytesMut::new(), Bytes::from_static(&[0; 16]));
        ConnectRequest { last_zxid: 0, timeout_ms: SESSION_TIMEOUT_MS, session: 0, password, read_only: Some(false) }
            .encode(&mut frame);
        self.send(&frame).await?;
        let response = ConnectResponse::decode(&self.receive().await?).map_err(invalid)?;
        self.session = response.session;
        if response.timeout_ms > 0 { Ok(()) } else { Err(io::Error::other("it refused the session")) }
    }

    async fn exchange(&mut self, requests: &[Request]) -> io::Result<Vec<Answer>> {
        let (mut frames, mut xids) = (BytesMut::new(), Vec::new());
        for request in requests {
            self.xid = self.xid % i32::MAX + 1;
            let xid = if matches!(request, Request::Auth { .. }) { xid::AUTH } else { self.xid };
            request.encode(xid, &mut frames);
            xids.push(xid);
        }
        self.send(&frames).await?;
        let mut answers = Vec::with_capacity(requests.len());
        while let Some(request) = requests.get(answers.len()) {
            match Reply::decode(&self.receive().await?, request.op()).map_err(invalid)? {
                Reply { result: Ok(Response::Event(event)), .. } => match &mut self.changed {
                    Some(changed) if changed.len() < CHANGED_MAX => _ = changed.insert(event.path),
                    changed => *changed = None,
                },
                Reply { xid, zxid, result } if xid == xids[answers.len()] => {
                    self.zxid = self.zxid.max(zxid);
                    answers.push(result);
                }
                _ => return Err(invalid("it replied out of order")),
            }
        }
        Ok(answers)
    }

    async fn send(&mut self, frames: &[u8]) -> io::Result<()> {
        within(SILENCE_MAX, self.stream.write_all(frames)).await?;
        within(SILENCE_MAX, self.stream.flush()).await
    }

    async fn receive(&mut self) -> io::Result<Bytes> {
        loop {
            if let Some(frame) = take_frame(&mut self.received, REPLY_BYTES_MAX).map_err(invalid)? {
                return Ok(frame);
            }
            self.received.reserve(64 << 10);
            if within(SILENCE_MAX, self.stream.read_buf(&mut self.received)).await? == 0 {
                return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "it closed the connection"));
            }
        }
    }
}

async fn within<T>(time: Duration, future: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    timeout(time, future).await.unwrap_or_else(|_| Err(io::Error::other(format!("no answer within {time:?}"))))
}

fn invalid(cause: impl ToString) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, cause.to_string())
}
