//! A connection's first message: a four-letter word, or a request to open or attach a session.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use bytes::{Buf as _, Bytes};
use ringfence_core::{Command, OpenSession, Refusal, Reply, Revision, SessionId, SessionKind, tree::NodeCount};
use ringfence_service::{
    Patience, Service, ServiceError,
    authorization::Need,
    metrics::{Outcome, ZOOKEEPER},
    proposer::wall_ms,
    writes::random_session_id,
};
use ringfence_zookeeper_wire::{ConnectRequest, ConnectResponse, peek_frame};
use sha2::{Digest as _, Sha256};
use tokio::time::{Instant, timeout};

use crate::{
    client::Client,
    frontend::Frontend,
    limits::{BUFFER_BYTES_FREE, GREETING_BYTES_MAX, GREETING_TIMEOUT, READ_ONLY_AFTER},
    socket::Socket,
    words,
    writes::system_nodes,
};

const PASSWORD_BYTES: usize = 16;

/// A client that has a session, and is registered in the table of watches.
pub struct Admitted {
    pub client: Arc<Client>,
    /// The sequence number of the client's next write.
    pub sequence: u64,
    /// The newest zxid that the client has seen. The client may have missed the events of later
    /// zxids.
    pub seen: Revision,
    /// The session stays alive for at least its timeout, counted from this time.
    pub renewed: Instant,
}

enum Greeting {
    Word(String),
    Connect(ConnectRequest),
}

enum Denied {
    /// The session certainly doesn't exist, or the password is wrong. The client is told that its
    /// session has expired.
    Expired,
    /// The connection closes without an answer, and the client tries another member.
    Unavailable,
    /// The connection closes without an answer, and this reason is logged for the operator.
    Because(String),
}

impl From<ServiceError> for Denied {
    fn from(error: ServiceError) -> Self {
        match error {
            ServiceError::Refused(
                Refusal::SessionUnknown(_) | Refusal::SessionExpired(_) | Refusal::PasswordWrong(_),
            ) => Self::Expired,
            ServiceError::Read(_) | ServiceError::Apart(_) => Self::Unavailable,
            error => Self::Because(error.to_string()),
        }
    }
}

/// Reads the first message, and puts its answer, if any, into the socket's output.
pub async fn greet(
    frontend: &Frontend,
    service: &Service,
    socket: &mut Socket,
    address: SocketAddr,
) -> Option<Admitted> {
    let request = match timeout(GREETING_TIMEOUT, read_greeting(frontend, socket, address)).await.ok()?? {
        Greeting::Connect(request) => request,
        Greeting::Word(word) => {
            service.meter().count(&ZOOKEEPER, "word", Outcome::Ok);
            socket.output.extend_from_slice(words::answer(&word, frontend, service).await.as_bytes());
            return None;
        }
    };
    let password = match request.session {
        0 => Bytes::copy_from_slice(&rand::random::<[u8; PASSWORD_BYTES]>()),
        _ => request.password.clone(),
    };
    let admitted = tokio::select! {
        biased;
        // Stop if the client has left. A late attach would take the session away from the client's
        // next connection.
        () = client_left(socket) => return None,
        admitted = admit(frontend, service, &request, &password, address) => admitted,
    };
    service.meter().count(&ZOOKEEPER, "connect", Outcome::of_result(&admitted));
    let (timeout_ms, session, password, read_only) = match &admitted {
        Ok(Admitted { client, .. }) => {
            (client.timeout.as_millis() as i32, client.session.0.cast_signed(), password, client.read_only)
        }
        Err(Denied::Expired) => (0, 0, Bytes::from_static(&[0; PASSWORD_BYTES]), false),
        Err(Denied::Unavailable) => return None,
        Err(Denied::Because(why)) => {
            frontend.log.closing(address, why);
            return None;
        }
    };
    let read_only = request.read_only.map(|_| read_only);
    ConnectResponse { timeout_ms, session, password, read_only }.encode(&mut socket.output);
    admitted.ok()
}

async fn read_greeting(frontend: &Frontend, socket: &mut Socket, address: SocketAddr) -> Option<Greeting> {
    loop {
        socket.receive().await.ok()?;
        if let Some(word) = socket.input.get(..4).filter(|word| word.iter().all(u8::is_ascii_alphabetic)) {
            return Some(Greeting::Word(String::from_utf8_lossy(word).to_ascii_lowercase()));
        }
        let Some(body) = peek_frame(&socket.input, GREETING_BYTES_MAX).transpose() else { continue };
        let Ok((request, bytes)) = body.and_then(|body| Ok((ConnectRequest::decode(body)?, body.len()))) else {
            frontend.log.closing(address, "its first message isn't ZooKeeper's; TLS clients need zookeeper_tls_listen");
            return None;
        };
        socket.input.advance(4 + bytes);
        return Some(Greeting::Connect(request));
    }
}

async fn client_left(socket: &mut Socket) {
    while socket.input.len() < BUFFER_BYTES_FREE {
        if socket.receive().await.is_err() {
            return;
        }
    }
    std::future::pending().await
}

async fn admit(
    frontend: &Frontend,
    service: &Service,
    request: &ConnectRequest,
    password: &[u8],
    address: SocketAddr,
) -> Result<Admitted, Denied> {
    let asked_ms = u64::try_from(request.timeout_ms).unwrap_or(0);
    let ttl =
        Duration::from_millis(asked_ms.max(frontend.settings.timeout_ms_min).min(frontend.settings.timeout_ms_max));
    let accepts_read_only = request.read_only == Some(true);
    let patience = if accepts_read_only { READ_ONLY_AFTER.min(ttl / 4) } else { ttl / 3 };
    // A client that returns has already spent a part of its timeout, and knows other members.
    let when_cut_off = if request.session == 0 { Patience::default() } else { Patience::NONE };
    let read_only = !matches!(timeout(patience, when_cut_off.scope(service.catch_up())).await, Ok(Ok(())));
    let mut client = Client {
        connection: rand::random_range(1..=u64::MAX),
        session: if request.session == 0 { random_session_id() } else { SessionId(request.session.cast_unsigned()) },
        timeout: ttl,
        read_only,
        address,
        since_wall_ms: wall_ms(),
        traffic: Default::default(),
        mailbox: Default::default(),
        waker: Default::default(),
    };
    let is_ahead = request.last_zxid > frontend.replica.revision().cast_signed();
    let (renewed, mut sequence) = (Instant::now(), 1);
    if read_only {
        if !accepts_read_only || is_ahead || frontend.replica.read(&NodeCount) == Ok(0) {
            return Err(Denied::Unavailable);
        }
        // Even a read-only session needs a member that takes part in the cluster: a quarantined
        // member's state is wrong, not merely old.
        service.taking_part().await?;
    }
    // A session takes room in the state, and even a read-only one takes a connection.
    service.require(&Need::Role).await?;
    if !read_only {
        // This member has caught up, so if it doesn't know the session, the session is gone. Report
        // the expiry before checking the zxid. Otherwise clients of a replaced cluster would retry
        // forever.
        if request.session != 0 && frontend.replica.state().1.session_ref(client.session).is_none() {
            return Err(Denied::Expired);
        }
        if is_ahead {
            return Err(Denied::Because("the client has seen a zxid of another cluster; restart it".into()));
        }
        if !service.found_tree(&system_nodes()).await? {
            return Err(Denied::Because("nodes need the keys zk and zk/…, which are in use; move those keys".into()));
        }
        if let Reply::SessionAttached { ttl_ms, sequence: last } =
            service.write(session_command(&client, request, password), None).await?
        {
            (client.timeout, sequence) = (Duration::from_millis(ttl_ms), last + 1);
        }
        // Catch up, so that the client sees every write from its former connection, even a write
        // that was never answered.
        service.catch_up().await?;
    }
    let client = Arc::new(client);
    frontend.replica.between_entries(|state, _| {
        let has_session = state.session_ref(client.session).is_some_and(|it| it.connection() == client.connection);
        if !has_session && !read_only {
            return Err(Denied::Unavailable);
        }
        frontend.watches.0.lock().join(client.clone());
        Ok(Admitted { client, sequence, seen: request.last_zxid.try_into().unwrap_or(0), renewed })
    })
}

fn session_command(client: &Client, request: &ConnectRequest, password: &[u8]) -> Command {
    let Client { session: id, connection, timeout, address, .. } = *client;
    let password = Bytes::copy_from_slice(&Sha256::digest(password));
    if request.session != 0 {
        return Command::AttachSession { id, password, connection };
    }
    let session = OpenSession::new(id, timeout.as_millis() as u64, format!("ZooKeeper client {address}"));
    Command::OpenSession(OpenSession { kind: SessionKind::Attached, password, connection, ..session })
}
