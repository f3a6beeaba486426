//! A consumer's main loop: the consumer registers, waits for its lock, handles events, and starts
//! over after a failure.

use std::{convert::Infallible, sync::Arc, time::Duration};

use futures::FutureExt as _;
use ringfence_client::{Compare, Error as ClientError, HeldLock, Op, Session, SessionOptions, Txn};
use tokio::{
    sync::{Notify, watch},
    task::JoinHandle,
    time::sleep,
};

use super::{
    event::RecordedEvent,
    reactions::{HandlerError, Reactions},
    reactor::{Handler, Reactor},
    records::Checkpoint,
    store::Streams,
};
use crate::error::{Error, Result};

/// The pause before a consumer starts over. A standby can take the lock meanwhile.
const PAUSE: Duration = Duration::from_secs(1);

/// A handle to a running consumer. As with a spawned task, dropping the handle leaves the consumer
/// running.
#[derive(Debug)]
pub struct Consumer {
    status: watch::Receiver<Status>,
    stop: Arc<Notify>,
    task: JoinHandle<()>,
}

#[derive(Debug, Default)]
struct Status {
    is_registered: bool,
    trouble: Option<Error>,
}

impl Streams {
    /// Starts a consumer, which calls `handler` for every event of every stream, in order. Of all
    /// processes that use the same `consumer` name, one process handles events and the others stand
    /// by.
    ///
    /// The handler may run more than once for an event, but its reactions are stored once. The
    /// consumer repeats a failed event until it succeeds, unless [`Streams::park_after`] is set.
    pub fn react<F, A>(&self, consumer: impl Into<String>, handler: F) -> Consumer
    where
        F: Fn(RecordedEvent, Reactions) -> A + Send + Sync + 'static,
        A: Future<Output = Result<Reactions, HandlerError>> + Send + 'static,
    {
        self.consume(consumer.into(), None, move |event, _| handler(event, Reactions::default()))
    }

    /// Like [`Streams::react`], for the events of one stream. The consumer's position passes the
    /// other events, so its name is refused for any other stream, and for the whole store.
    pub fn react_to<F, A>(&self, stream: &str, consumer: impl Into<String>, handler: F) -> Consumer
    where
        F: Fn(RecordedEvent, Reactions) -> A + Send + Sync + 'static,
        A: Future<Output = Result<Reactions, HandlerError>> + Send + 'static,
    {
        self.consume(consumer.into(), Some(stream.to_owned()), move |event, _| handler(event, Reactions::default()))
    }

    /// Starts a consumer of one stream or of all, whose handler gets the consumer's lock. Public
    /// only for the `ringfence` command.
    #[doc(hidden)]
    pub fn consume<F, A>(&self, name: String, stream: Option<String>, handler: F) -> Consumer
    where
        F: Fn(RecordedEvent, HeldLock) -> A + Send + Sync + 'static,
        A: Future<Output = Result<Reactions, HandlerError>> + Send + 'static,
    {
        let only = stream.clone();
        let handler = Box::new(move |event: RecordedEvent, lock| {
            match only.as_deref().is_none_or(|only| only == event.stream()) {
                true => handler(event, lock).boxed(),
                false => std::future::ready(Ok(Reactions::default())).boxed(),
            }
        });
        let (sender, status) = watch::channel(Status::default());
        let stop = Arc::new(Notify::new());
        let runner = Runner { streams: self.clone(), name, stream, handler, status: sender };
        Consumer { status, task: tokio::spawn(runner.run(stop.clone())), stop }
    }
}

impl Consumer {
    /// Waits until the consumer's position is stored. From then on, retention keeps the events that
    /// the consumer hasn't handled.
    ///
    /// # Errors
    /// The reason why the position couldn't be stored, such as [`Error::Conflict`] if the name is
    /// used for other streams. Unless the error is [`Error::Invalid`], the consumer keeps trying.
    pub async fn ready(&self) -> Result<()> {
        let mut status = self.status.clone();
        let status = status.wait_for(|status| status.is_registered || status.trouble.is_some()).await;
        let status = status.map_err(|_| ClientError::Closed)?;
        status.trouble.clone().filter(|_| !status.is_registered).map_or(Ok(()), Err)
    }

    /// Why the consumer can't advance now, such as an event that fails, an outage, a full state or
    /// a missing permission.
    pub fn trouble(&self) -> Option<Error> {
        self.status.borrow().trouble.clone()
    }

    /// Stops the consumer and releases its lock. A running handler is cancelled, and the lock's
    /// next owner handles that event again.
    pub async fn stop(self) {
        self.stop.notify_one();
        let _ = self.task.await;
    }
}

struct Runner {
    streams: Streams,
    name: String,
    stream: Option<String>,
    handler: Box<Handler>,
    status: watch::Sender<Status>,
}

impl Runner {
    async fn run(self, stop: Arc<Notify>) {
        let stream = self.stream.iter().try_for_each(|stream| self.streams.check("stream", stream));
        if let Err(error) = self.streams.check("consumer", &self.name).and(stream) {
            return self.report(Some(error));
        }
        if self.streams.within.is_zero() {
            return self.report(Some(Error::invalid("a handler's time limit must be above 0")));
        }
        let mut session = None;
        let work = async {
            loop {
                let Err(error) = self.work(&mut session).await;
                session = None;
                self.report(Some(error));
                sleep(PAUSE).await;
            }
        };
        tokio::select! {
            biased;
            () = stop.notified() => {}
            _ = work => {}
        }
        if let Some(session) = session {
            // If closing fails, the session expires by itself.
            let _ = session.close().await;
        }
    }

    async fn work(&self, slot: &mut Option<Session>) -> Result<Infallible> {
        let Self { streams, name, handler, .. } = self;
        let session = &*slot.insert(streams.client.open_session(SessionOptions::new().ttl(streams.ttl)).await?);
        self.fix_scope().await?;
        let (key, saved) = (streams.keys().checkpoint(name), Checkpoint::default());
        if streams.client.kv().get(&key).await?.is_none() {
            session.kv().txn(Txn::new().when(Compare::absent(&key)).then(Op::put(&key, saved.encode()))).await?;
        }
        self.status.send_replace(Status { is_registered: true, trouble: None });
        let guard = streams.client.lock(streams.keys().lock(name)).session(session).acquire().await?;
        // An operator may have given the name to another stream while this process stood by.
        self.fix_scope().await?;
        let report = &|trouble| self.report(trouble);
        let reactor = Reactor {
            streams,
            name,
            stream: self.stream.as_deref(),
            handler: &**handler,
            report,
            guard: &guard,
            saved,
            saved_in: 0,
            blocked: None,
        };
        tokio::select! {
            biased;
            _ = session.lost() => Err(ClientError::SessionLost { session: session.id() }.into()),
            failed = reactor.run() => failed,
        }
    }

    /// Stores which streams the consumer handles, and fails if its name was used for others.
    async fn fix_scope(&self) -> Result<()> {
        let (kv, key) = (self.streams.client.kv(), self.streams.keys().scope(&self.name));
        let wanted = self.stream.as_deref().unwrap_or_default();
        let stored = loop {
            if let Some(stored) = kv.get(&key).await? {
                break stored.value;
            }
            match kv.txn(Txn::new().when(Compare::absent(&key)).then(Op::put(&key, wanted))).await {
                // A consumer must advance in a full state, so that retention can make room.
                Err(error) if error.kind() == "STATE_FULL" => return Ok(()),
                written => drop(written?),
            }
        };
        if stored == wanted {
            return Ok(());
        }
        let describe =
            |name: &str| if name.is_empty() { "all streams".to_owned() } else { format!("the stream {name:?}") };
        let (name, has, wanted) = (&self.name, describe(&String::from_utf8_lossy(&stored)), describe(wanted));
        let message = format!("the consumer {name:?} has one position, for {has}; use another name for {wanted}");
        Err(Error::Conflict { message })
    }

    fn report(&self, trouble: Option<Error>) {
        self.status.send_modify(|status| {
            if let (None, Some(error)) = (&status.trouble, &trouble) {
                tracing::warn!(store = self.streams.keys().name, consumer = self.name, %error, "a consumer stalls");
            }
            status.trouble = trouble;
        });
    }
}
