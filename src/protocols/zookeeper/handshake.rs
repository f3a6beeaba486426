//! A connection's first message: a four-letter word, or a request to open or attach a session.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use bytes::{Buf as _, Bytes, BytesMut};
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
    first_login::{self, NoLogin},
    frontend::Frontend,
    limits::{BUFFER_BYTES_FREE, GREETING_BYTES_MAX, GREETING_TIMEOUT, READ_ONLY_AFTER},
    login::Login,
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

/// The session that a client wants to open or attach.
struct Wanted {
    request: ConnectRequest,
    session: SessionId,
    password: Bytes,
    ttl: Duration,
    address: SocketAddr,
}

impl Wanted {
    fn response(&self, timeout: Duration, read_only: bool) -> BytesMut {
        let response = ConnectResponse {
            timeout_ms: timeout.as_millis() as i32,
            session: self.session.0.cast_signed(),
            password: self.password.clone(),
            read_only: self.request.read_only.map(|_| read_only),
        };
        let mut bytes = BytesMut::new();
        response.encode(&mut bytes);
        bytes
    }
}

enum Denied {
    /// The session certainly doesn't exist, or the password is wrong. The client is told that its
    /// session has expired.
    Expired,
    /// The connection closes without an answer, and the client tries another member.
    Unavailable,
    /// The connection closes without an answer, and this reason is logged for the operator.
    Because(String),
    /// The same, for a reason in the caller's roles or quotas, which a SASL login may change.
    Caller { why: String, read_only: bool },
}

impl Denied {
    fn log(&self, frontend: &Frontend, address: SocketAddr) {
        if let Self::Because(why) | Self::Caller { why, .. } = self {
            frontend.log.closing(address, why);
        }
    }
}

impl From<ServiceError> for Denied {
    fn from(error: ServiceError) -> Self {
        match error {
            ServiceError::Refused(
                Refusal::SessionUnknown(_) | Refusal::SessionExpired(_) | Refusal::PasswordWrong(_),
            ) => Self::Expired,
            ServiceError::Read(_) | ServiceError::Apart(_) => Self::Unavailable,
            ServiceError::Forbidden { .. } | ServiceError::Bounded { .. } | ServiceError::Full { .. } => {
                Self::Caller { why: error.to_string(), read_only: false }
            }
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
    login: &mut Login,
) -> Option<Admitted> {
    let request = match timeout(GREETING_TIMEOUT, read_greeting(frontend, socket, address)).await.ok()?? {
        Greeting::Connect(request) => request,
        Greeting::Word(word) => {
            service.meter().count(&ZOOKEEPER, "word", Outcome::Ok);
            socket.output.extend_from_slice(words::answer(&word, frontend, service).await.as_bytes());
            return None;
        }
    };
    let (session, password) = match request.session {
        0 => (random_session_id(), Bytes::copy_from_slice(&rand::random::<[u8; PASSWORD_BYTES]>())),
        id => (SessionId(id.cast_unsigned()), request.password.clone()),
    };
    let asked_ms = u64::try_from(request.timeout_ms).unwrap_or(0);
    let ttl_ms = asked_ms.max(frontend.settings.timeout_ms_min).min(frontend.settings.timeout_ms_max);
    let mut wanted = Wanted { request, session, password, ttl: Duration::from_millis(ttl_ms), address };
    let admitted = match admit_unless_left(frontend, service, socket, &wanted).await? {
        Err(Denied::Caller { why, read_only }) if awaits_sasl(frontend, service) => {
            socket.output.extend(wanted.response(wanted.ttl, read_only));
            wanted.request.read_only = Some(read_only);
            return admit_after_login(frontend, service, socket, &wanted, login, &why).await;
        }
        admitted => admitted,
    };
    service.meter().count(&ZOOKEEPER, "connect", Outcome::of_result(&admitted));
    match &admitted {
        Ok(Admitted { client, .. }) => socket.output.extend(wanted.response(client.timeout, client.read_only)),
        Err(Denied::Expired) => {
            let none = Wanted { session: SessionId(0), password: Bytes::from_static(&[0; PASSWORD_BYTES]), ..wanted };
            socket.output.extend(none.response(Duration::ZERO, false));
        }
        Err(denied) => denied.log(frontend, address),
    }
    admitted.ok()
}

/// Whether a client may still become a user after its handshake.
fn awaits_sasl(frontend: &Frontend, service: &Service) -> bool {
    frontend.settings.logins.sasl_users.is_some() && service.has_sasl_users()
}

/// Opens the promised session for the user that logs in. `why` is the refusal without a login.
async fn admit_after_login(
    frontend: &Frontend,
    service: &Service,
    socket: &mut Socket,
    wanted: &Wanted,
    login: &mut Login,
    why: &str,
) -> Option<Admitted> {
    let logged_in = timeout(GREETING_TIMEOUT, first_login::run(frontend, socket, wanted.address, login)).await;
    let user = login.sasl_user.as_deref().and_then(|name| service.for_sasl_login(name));
    let admitted = match (logged_in, &user, &login.sasl_user) {
        (Ok(Ok(reply)), Some(user), _) => {
            admit_unless_left(frontend, user, socket, wanted).await?.inspect(|_| socket.output.extend(reply))
        }
        (_, _, Some(name)) => Err(Denied::Because(format!("there is no user {:?}, and {why}", format!("sasl:{name}")))),
        (Ok(Err(NoLogin::Failed)), ..) => Err(Denied::Unavailable),
        _ => Err(Denied::Because(format!("it didn't begin with a SASL login, and {why}"))),
    };
    user.as_ref().unwrap_or(service).meter().count(&ZOOKEEPER, "connect", Outcome::of_result(&admitted));
    admitted.inspect_err(|denied| denied.log(frontend, wanted.address)).ok()
}

/// Stops if the client leaves. A late attach would take the session away from the client's next
/// connection.
async fn admit_unless_left(
    frontend: &Frontend,
    service: &Service,
    socket: &mut Socket,
    wanted: &Wanted,
) -> Option<Result<Admitted, Denied>> {
    tokio::select! {
        biased;
        () = client_left(socket) => None,
        admitted = admit(frontend, service, wanted) => Some(admitted),
    }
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

async fn admit(frontend: &Frontend, service: &Service, wanted: &Wanted) -> Result<Admitted, Denied> {
    let Wanted { ref request, session, ref password, ttl, address } = *wanted;
    let accepts_read_only = request.read_only == Some(true);
    let patience = if accepts_read_only { READ_ONLY_AFTER.min(ttl / 4) } else { ttl / 3 };
    // A client that returns has already spent a part of its timeout, and knows other members.
    let when_cut_off = if request.session == 0 { Patience::default() } else { Patience::NONE };
    let read_only = !matches!(timeout(patience, when_cut_off.scope(service.catch_up())).await, Ok(Ok(())));
    let mut client = Client {
        connection: rand::random_range(1..=u64::MAX),
        session,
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
    // A returning client trusts its locks as soon as it has the answer, so its session must be
    // attached before its login. The session's password then stands in for its user.
    let precedes_login = request.session != 0 && !read_only && awaits_sasl(frontend, service);
    let uncounted = precedes_login.then(|| service.uncounted());
    let service = uncounted.as_ref().unwrap_or(service);
    // A session takes room in the state, and even a read-only one takes a connection.
    if !precedes_login {
        service.require(&Need::Role).await.map_err(|error| match error.into() {
            Denied::Caller { why, .. } => Denied::Caller { why, read_only },
            denied => denied,
        })?;
    }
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
