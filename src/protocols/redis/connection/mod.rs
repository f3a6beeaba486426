//! The task of one connection. It runs one command at a time, even if the client pipelines its
//! commands.

mod blocking;
mod describing;
mod login;
mod queue;
mod scripting;
mod subscriptions;
mod transactions;

use std::{
    future::poll_fn,
    sync::{Arc, atomic::Ordering},
    task::Poll,
};

use bytes::Bytes;
use futures::{FutureExt as _, future::BoxFuture};
use ringfence_core::Revision;
use ringfence_service::{
    Leaving, Service,
    authorization::Need,
    metrics::{REDIS, REDIS_CONNECTIONS},
};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    time::Instant,
};

use self::{queue::Transaction, subscriptions::Subscriptions};
use crate::{
    commands::{self, Action, Command, Control},
    executor::Done,
    failure::{self, Failure, loading},
    job::{Job, Step, Work},
    limits::OUTPUT_BYTES_MAX,
    reply::{Error, OK, Reply},
    request::Parser,
    shared::Shared,
    socket::{Closed, Socket},
    subscribers::Kind,
};

type Result<T = Reply, E = Failure> = std::result::Result<T, E>;

/// Serves a client until either side closes the connection or the member stops. The client has the
/// permissions of `service` until it logs in. `tls` says whether the client connected to the TLS
/// port.
pub fn serve(
    shared: Arc<Shared>,
    service: Service,
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    tls: bool,
) -> BoxFuture<'static, ()> {
    let (socket, stopping) = (Socket::new(Box::new(stream), shared.buffered.clone()), service.stopping());
    futures::future::select(stopping, run(shared, service, socket, tls)).map(drop).boxed()
}

fn run(shared: Arc<Shared>, service: Service, mut socket: Socket, tls: bool) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let mut connection = Connection::new(&shared, service, &mut socket, tls);
        while connection.answer_all().await.is_ok() && connection.wait().await.is_ok() {}
        drop(connection);
        socket.finish().await;
    })
}

struct Connection<'a> {
    shared: &'a Shared,
    socket: &'a mut Socket,
    parser: Parser,
    tls: bool,
    id: i64,
    /// The service that the connection started with, before any login.
    first_service: Service,
    service: Service,
    /// Resolves when the member loses its quorum.
    leaving: BoxFuture<'static, Leaving>,
    name: Option<Bytes>,
    resp3: bool,
    database: u8,
    /// The revision of this connection's last write. The next command waits until this member has
    /// applied that revision, because a follower may reply to a write shortly before it applies the
    /// write.
    written: Revision,
    transaction: Transaction,
    subscriptions: Subscriptions,
    /// The connection closes after the next reply.
    closes: bool,
}

impl<'a> Connection<'a> {
    fn new(shared: &'a Shared, service: Service, socket: &'a mut Socket, tls: bool) -> Self {
        REDIS_CONNECTIONS.add_one();
        Self {
            shared,
            socket,
            parser: Parser::default(),
            tls,
            id: shared.last_client_id.fetch_add(1, Ordering::Relaxed) + 1,
            first_service: service.clone(),
            leaving: service.leaving(),
            service,
            name: None,
            resp3: false,
            database: 0,
            written: 0,
            transaction: Transaction::default(),
            subscriptions: Subscriptions::default(),
            closes: false,
        }
    }

    /// Answers the requests that have arrived.
    async fn answer_all(&mut self) -> Result<(), Closed> {
        loop {
            let request = self.parser.next(&mut self.socket.input);
            self.socket.held = self.parser.buffered() + self.transaction.bytes() + self.subscriptions.bytes;
            self.closes |= request.is_err();
            let reply = match request {
                Ok(None) => return self.socket.flush().await,
                Ok(Some(words)) => self.answer(words).await?,
                Err(error) => Reply::Error(error),
            };
            reply.encode(self.resp3, &mut self.socket.output);
            if self.closes {
                return Err(Closed);
            }
            if self.socket.output.len() >= OUTPUT_BYTES_MAX {
                self.socket.flush().await?;
            }
            if !self.socket.input.is_empty() {
                // Yield, so that a long pipeline of commands that never wait doesn't monopolize the
                // thread.
                tokio::task::yield_now().await;
            }
        }
    }

    /// Waits for input or for messages, and puts the messages into the output.
    async fn wait(&mut self) -> Result<(), Closed> {
        poll_fn(|context| {
            if self.leaving.poll_unpin(context).is_ready() {
                return Poll::Ready(Err(Closed));
            }
            let messages =
                self.subscriptions.poll_next(context)?.map(|it| it.encode(self.resp3, &mut self.socket.output));
            let input = self.socket.poll_receive(context)?;
            if input.is_ready() || messages.is_ready() { Poll::Ready(Ok(())) } else { Poll::Pending }
        })
        .await
    }

    async fn answer(&mut self, mut words: Vec<Bytes>) -> Result<Reply, Closed> {
        let (begun, name) = (Instant::now(), words.remove(0));
        // Close the connection on an HTTP request, as Redis does. A web page could make a browser
        // send a request to this port, with Redis commands in the body.
        if name.eq_ignore_ascii_case(b"POST") || name.eq_ignore_ascii_case(b"Host:") {
            return Err(Closed);
        }
        let result = match commands::find(&name, &words) {
            Ok(command) => self.command(command, words).await,
            Err(error) => Err(error.into()),
        };
        let method = commands::named(&name).map_or("unknown", |command| command.name);
        REDIS.ended(method, failure::outcome(&result), begun.elapsed());
        match result {
            Ok(reply) => Ok(reply),
            Err(Failure::Refused(error)) => {
                self.transaction.spoil();
                Ok(Reply::Error(error))
            }
            Err(Failure::Close) => Err(Closed),
        }
    }

    async fn admit(&mut self, command: &Command) -> Result<()> {
        use Control::{Auth, Hello, Quit, Reset, Sentinel, Subscribe, Unsubscribe};
        let control = if let Action::Connection(control) = command.action { Some(control) } else { None };
        if control != Some(Quit) && self.shared.members.is_leaderless() {
            // Close after this reply, so that the client reconnects, perhaps to another member.
            self.closes = true;
            return Err(loading("this member has no leader").into());
        }
        if !matches!(control, Some(Auth | Hello | Quit | Reset | Sentinel)) {
            self.service.require(&Need::Role).await?;
        }
        let suits_subscribers = matches!(control, Some(Subscribe { .. } | Unsubscribe { .. } | Quit | Reset));
        if self.is_subscriber() && !suits_subscribers && command.name != "ping" {
            return Err(Error::new(format!(
                "ERR Can't execute '{}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in \
                 this context",
                command.name
            ))
            .into());
        }
        Ok(())
    }

    /// Whether the connection is in RESP2's subscriber mode. Most commands are refused then,
    /// because the client couldn't tell replies from messages.
    fn is_subscriber(&self) -> bool {
        !self.resp3 && !self.subscriptions.is_empty()
    }

    async fn command(&mut self, command: &'static Command, arguments: Vec<Bytes>) -> Result {
        self.admit(command).await?;
        match command.action {
            // Box these large futures, so that connections that don't use them stay small.
            Action::Connection(control) => Box::pin(self.control(control, arguments)).await,
            _ if self.transaction.is_open() => self.step(Step::Command(command, arguments)).await,
            _ if matches!(command.name, "blpop" | "brpop") => Box::pin(self.pop_blocking(command, arguments)).await,
            _ if self.is_subscriber() => {
                Ok(Reply::list([&"pong".into(), &arguments.into_iter().next().unwrap_or_default()]))
            }
            _ => self.step(Step::Command(command, arguments)).await,
        }
    }

    async fn control(&mut self, control: Control, arguments: Vec<Bytes>) -> Result {
        let kind = |patterns| if patterns { Kind::Pattern } else { Kind::Channel };
        match control {
            Control::Multi => Ok(self.transaction.begin().into()),
            Control::Discard => Ok(self.transaction.take("DISCARD").map(|_| OK).into()),
            Control::Exec => self.exec().await,
            Control::Watch => self.watch(arguments).await,
            Control::Unwatch => self.unwatch().await,
            Control::Eval { by_hash, writes } => self.eval(arguments, by_hash, writes).await,
            Control::Reset => Ok(self.reset()),
            Control::Quit => {
                self.closes = true;
                Ok(OK)
            }
            _ if self.transaction.is_open() => Err(Error::fixed("ERR Command not allowed inside a transaction").into()),
            Control::Auth => self.auth(&arguments).await,
            Control::Hello => self.hello(&arguments).await,
            Control::Client => Ok(self.client(&arguments)?),
            Control::Script => self.script(&arguments).await,
            Control::Flush { all } => self.flush_keys(&arguments, all).await,
            Control::Subscribe { patterns } => {
                let subscribers = &self.shared.executor.subscribers;
                self.subscriptions.add(&self.service, subscribers, kind(patterns), &arguments).await
            }
            Control::Unsubscribe { patterns } => Ok(self.subscriptions.remove(kind(patterns), arguments)),
            Control::Sentinel => Ok(self.shared.sentinel.answer(&arguments, self.tls).await?),
            Control::Info => Ok(describing::info(self.shared, &arguments, self.tls)),
            Control::Command => Ok(describing::command(&arguments)?),
            Control::Config => Ok(describing::config(&arguments)?),
            Control::Role => Ok(Reply::Array(vec![Reply::bulk("master"), Reply::Integer(0), Reply::Array(Vec::new())])),
            Control::Cluster => Err(Error::fixed("ERR This instance has cluster support disabled").into()),
        }
    }

    /// Runs a step, or queues it if a `MULTI` is open.
    async fn step(&mut self, step: Step) -> Result {
        if self.transaction.is_open() {
            return Ok(self.transaction.queue(step)?);
        }
        Ok(self.execute(Work::One(step)).await?.reply)
    }

    async fn execute(&mut self, work: Work) -> Result<Done> {
        // A client that left during a pause has probably retried elsewhere. At other times a client
        // may close its side early and still expect its commands to run.
        if self.service.was_just_paused() && self.socket.has_input_ended().await {
            return Err(Failure::Close);
        }
        let job = Job { database: self.database, work };
        let done = Box::pin(self.shared.executor.run(&self.service, job, self.written)).await?;
        (self.database, self.written) = (done.database, done.revision);
        Ok(done)
    }

    fn reset(&mut self) -> Reply {
        (self.name, self.resp3, self.database, self.transaction, self.subscriptions) = Default::default();
        self.service = self.first_service.clone();
        Reply::Status("RESET".into())
    }
}

impl Drop for Connection<'_> {
    fn drop(&mut self) {
        REDIS_CONNECTIONS.take_one();
    }
}
