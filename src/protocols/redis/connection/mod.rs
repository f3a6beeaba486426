//! The task of one connection. Its commands take effect, and are answered, in order.

mod blocking;
mod describing;
mod login;
mod pipeline;
mod pipelining;
mod queue;
mod scripting;
mod subscriptions;
mod transactions;

use std::{
    future::{pending, poll_fn},
    pin::pin,
    sync::{Arc, atomic::Ordering},
    task::Poll,
    time::Duration,
};

use bytes::Bytes;
use futures::{
    FutureExt as _,
    future::{BoxFuture, select},
};
use ringfence_core::Revision;
use ringfence_listen::IdleTimer;
use ringfence_replica::tunable;
use ringfence_service::{
    Leaving, Patience, Service,
    metrics::{REDIS, REDIS_CONNECTIONS},
};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    time::{Instant, sleep},
};

use self::{pipeline::Pipeline, queue::Transaction, subscriptions::Subscriptions};
use crate::{
    commands::{self, Action, Command, Control},
    executor::{Backlog, Done, Task},
    failure::{self, Failure, loading},
    job::{Job, Step, Work},
    limits::{DRAIN_TIMEOUT, OUTPUT_BYTES_MAX, PIPELINE_BYTES_MAX, STOPPING_TIMEOUT},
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
    let cut_off = service.stopping().then(|()| sleep(DRAIN_TIMEOUT)).boxed();
    let served = Box::pin(async move {
        let (mut socket, stopping) = (Socket::new(Box::new(stream), shared.buffered.clone()), service.stopping());
        let mut connection = Connection::new(&shared, service, &mut socket, tls);
        while connection.answer_all().await.is_ok() && connection.exchange(true).await.is_ok() {}
        drop(connection);
        select(pin!(socket.finish()), pin!(stopping.then(|()| sleep(STOPPING_TIMEOUT)))).await;
    });
    select(served, cut_off).map(drop).boxed()
}

struct Connection<'a> {
    shared: &'a Shared,
    socket: &'a mut Socket,
    parser: Parser,
    pipeline: Pipeline,
    tls: bool,
    id: i64,
    /// The service that the connection started with, before any login.
    first_service: Service,
    service: Service,
    /// Resolves when the member loses its quorum.
    leaving: BoxFuture<'static, Leaving>,
    /// Resolves when the password of the connection's login ends. An idle connection closes at
    /// once, because many clients don't repeat a command that finds its connection closed.
    password_ended: BoxFuture<'static, ()>,
    /// `None` if connections may idle for ever.
    idle: Option<IdleTimer>,
    /// The client has sent a command that Sentinel clients send.
    may_ping: bool,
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
        socket.meter = service.meter().clone();
        Self {
            shared,
            socket,
            parser: Parser::default(),
            tls,
            id: shared.last_client_id.fetch_add(1, Ordering::Relaxed) + 1,
            first_service: service.clone(),
            leaving: service.leaving(),
            password_ended: Box::pin(pending()),
            idle: (shared.settings.idle_ms > 0).then(|| IdleTimer::new(Duration::from_millis(shared.settings.idle_ms))),
            service,
            pipeline: Pipeline::default(),
            may_ping: false,
            name: None,
            resp3: false,
            database: 0,
            written: 0,
            transaction: Transaction::default(),
            subscriptions: Subscriptions::default(),
            closes: false,
        }
    }

    /// Answers the requests that have arrived. A stopping member begins no further one.
    async fn answer_all(&mut self) -> Result<(), Closed> {
        self.pipeline.backlog = Backlog::default();
        loop {
            if self.service.is_stopping() {
                return Err(Closed);
            }
            self.fill_pipeline();
            self.socket.held =
                self.parser.buffered() + self.pipeline.bytes() + self.transaction.bytes() + self.subscriptions.bytes;
            if self.pipeline.has_jobs() {
                self.run_pipeline().await?;
            } else {
                match self.pipeline.single.take() {
                    None => return self.socket.flush().await,
                    Some(Ok(words)) => self.answer(words).await?,
                    Some(Err(error)) => {
                        Reply::Error(error).encode(self.resp3, &mut self.socket.output);
                        return Err(Closed);
                    }
                }
            }
            if self.closes {
                return Err(Closed);
            }
            let is_full = self.socket.output.len() >= tunable("output-bytes", OUTPUT_BYTES_MAX);
            if self.pipeline.has_jobs() || is_full || self.socket.room.is_some() {
                self.socket.flush().await?;
            }
            if self.pipeline.has_jobs() {
                // Look for more commands, since a renewal may be behind those that still wait.
                self.exchange(false).await?;
            }
            if self.pipeline.has_jobs() || !self.socket.input.is_empty() {
                // Yield, so that a long pipeline of commands that never wait doesn't monopolize the
                // thread.
                tokio::task::yield_now().await;
            }
        }
    }

    /// Reads the input that has arrived, and puts new messages into the output. With `waits`, it
    /// first waits for either.
    async fn exchange(&mut self, waits: bool) -> Result<(), Closed> {
        self.idle.iter_mut().for_each(IdleTimer::restart);
        let exchanged = poll_fn(|context| {
            if self.leaving.poll_unpin(context).is_ready() || self.password_ended.poll_unpin(context).is_ready() {
                return Poll::Ready(Err(Closed));
            }
            let messages = self.subscriptions.poll_next(context)?;
            if waits && self.socket.poll_receive(context)?.is_pending() && messages.is_pending() {
                let idle = self.idle.as_mut().filter(|_| self.subscriptions.is_empty());
                return idle.map_or(Poll::Pending, |idle| idle.poll_expired(context).map(|()| Err(Closed)));
            }
            Poll::Ready(self.socket.read_ahead(context, PIPELINE_BYTES_MAX).map(|()| messages))
        });
        if let Poll::Ready(messages) = exchanged.await? {
            self.make_room(|length| messages.bytes_by(length)).await?;
            messages.encode(self.resp3, &mut self.socket.output);
        }
        Ok(())
    }

    /// Waits until large replies fit into the member's budget. `measure` adds up their
    /// [`Reply::bytes_by`].
    async fn make_room(&mut self, measure: impl Fn(fn(&Bytes) -> usize) -> usize) -> Result<(), Closed> {
        if self.socket.room.is_some() {
            self.socket.flush().await?;
        }
        let bytes = measure(Bytes::len);
        self.socket.room = match self.service.try_reply_room(bytes) {
            Ok(room) => room,
            Err(_) => {
                // A waiting reply shares most strings with the state. Only the others cost memory.
                let own = measure(|string| if string.is_unique() { string.len() } else { 0 });
                self.socket.held += own;
                self.socket.account()?;
                self.socket.flush().await?;
                let room = Box::pin(self.service.reply_room(bytes)).await.map_err(|_| Closed)?;
                self.socket.held -= own;
                room
            }
        };
        Ok(())
    }

    async fn answer(&mut self, mut words: Vec<Bytes>) -> Result<(), Closed> {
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
        self.make_room(|length| result.as_ref().map_or(0, |reply| reply.bytes_by(length))).await?;
        self.reply(method, begun, result)
    }

    /// Puts a command's reply into the output, and counts the command.
    fn reply(&mut self, method: &'static str, begun: Instant, result: Result) -> Result<(), Closed> {
        let outcome = failure::outcome(&result);
        REDIS.ended(method, outcome, begun.elapsed());
        self.service.meter().count(&REDIS, method, outcome);
        let reply = match result {
            Ok(reply) => reply,
            Err(Failure::Refused(error)) => {
                self.transaction.spoil();
                Reply::Error(error)
            }
            Err(Failure::Close) => return Err(Closed),
        };
        reply.encode(self.resp3, &mut self.socket.output);
        Ok(())
    }

    fn require_leader(&mut self) -> Result<()> {
        if !self.shared.members.is_leaderless_beyond(Patience::default()) {
            return Ok(());
        }
        // Close after this reply, so that the client reconnects, perhaps to another member.
        self.closes = true;
        Err(loading("this member has no leader").into())
    }

    async fn admit(&mut self, command: &Command, arguments: &[Bytes]) -> Result<()> {
        use Control::{Quit, Reset, Subscribe, Unsubscribe};
        let control = if let Action::Connection(control) = command.action { Some(control) } else { None };
        if control != Some(Quit) {
            self.require_leader()?;
        }
        self.require_role(command, arguments).await?;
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
        self.admit(command, &arguments).await?;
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
                self.subscriptions.add(&self.service, self.shared, self.tls, kind(patterns), &arguments).await
            }
            Control::Unsubscribe { patterns } => Ok(self.subscriptions.remove(kind(patterns), arguments)),
            Control::Sentinel => Ok(self.shared.sentinel.answer(&arguments, self.tls).await?),
            Control::Info => Ok(describing::info(self.shared, &arguments, self.tls)),
            Control::Command => Ok(describing::command(&arguments)?),
            Control::Config => Ok(describing::config(self.shared, &arguments)?),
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
        let task = [Task::new(Job { database: self.database, work }, self.service.clone())];
        while !self.service.is_stopping() {
            if let Some(result) = self.run_tasks(&task).await.pop() {
                return result;
            }
            // The job waits for the rate. Neither a renewal nor its reply may wait with it.
            self.socket.flush().await.map_err(|_| Failure::Close)?;
            let read = poll_fn(|context| Poll::Ready(self.socket.read_ahead(context, PIPELINE_BYTES_MAX)));
            read.await.map_err(|_| Failure::Close)?;
        }
        Err(loading("this member is stopping").into())
    }

    /// Runs one batch, and returns the results of the tasks in it.
    async fn run_tasks(&mut self, tasks: &[Arc<Task>]) -> Vec<Result<Done>> {
        if let Err(failure) = self.require_leader() {
            return vec![Err(failure)];
        }
        // A client that left during a pause has probably retried elsewhere. At other times a client
        // may close its side early and still expect its commands to run.
        if self.service.was_just_paused() && self.socket.has_input_ended().await {
            return vec![Err(Failure::Close)];
        }
        self.pipeline.backlog.has_more = self.pipeline.goes_on() || !self.socket.input.is_empty();
        assert!(!self.pipeline.is_running, "a resent batch could follow the next one");
        self.pipeline.is_running = true;
        let results = Box::pin(self.shared.executor.run(tasks, self.written, &mut self.pipeline.backlog)).await;
        self.pipeline.is_running = false;
        match results.last() {
            Some(Ok(done)) => (self.database, self.written) = (done.database, done.revision),
            Some(Err(failure)) => self.closes |= failure.is_loading() && self.shared.members.is_leaderless(),
            None => {}
        }
        results
    }

    fn reset(&mut self) -> Reply {
        (self.name, self.resp3, self.database, self.transaction, self.subscriptions) = Default::default();
        self.act_as(self.first_service.clone());
        Reply::Status("RESET".into())
    }

    fn act_as(&mut self, service: Service) {
        self.socket.meter = service.meter().clone();
        self.password_ended = service.password_ended();
        self.service = service;
    }
}

impl Drop for Connection<'_> {
    fn drop(&mut self) {
        REDIS_CONNECTIONS.take_one();
    }
}
