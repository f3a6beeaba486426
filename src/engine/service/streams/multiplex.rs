//! Multiplexes many watches onto one stream. The watches take turns in sending to the client.

use std::{collections::BTreeMap, marker::PhantomData};

use futures::{
    StreamExt,
    stream::{self, BoxStream},
};
use ringfence_core::{KeyVersion, Revision};
use ringfence_replica::tunable;

use super::starved::Starved;
use crate::{
    Service, ServiceError,
    limits::budget::Share,
    watch::{
        Backlog, Begin, Delivery, End, Filter, Mailbox, Outbox, Pause, Portion, Step, TooLarge, Watching, Wording,
    },
};

/// A stream yields to other tasks after this many turns without an update. All of its 100 000
/// watches take such a turn when the access rules change, or a snapshot replaces the state.
const IDLE_TURNS_MAX: usize = 128;

/// Maximum number of a stream's requests that share one wait.
const REQUESTS_TOGETHER_MAX: usize = 256;

/// Yields a stream's requests in order, each with the result of the wait that `prepare` returns for
/// it. Requests that have arrived together share the wait. The wait is part of the returned stream,
/// so the open watches can go on sending meanwhile.
pub fn prepared<R: Send + 'static, P: Clone + Send + 'static, F: Future<Output = P> + Send + 'static>(
    requests: BoxStream<'static, R>,
    prepare: impl Fn(&[R]) -> F + Send + 'static,
) -> BoxStream<'static, (R, P)> {
    let groups = requests.ready_chunks(REQUESTS_TOGETHER_MAX).then(move |group| {
        let wait = prepare(&group);
        // Box the wait, so that an idle stream takes no memory for it.
        Box::pin(async move { stream::iter(group.into_iter().zip(std::iter::repeat(wait.await))) })
    });
    groups.flatten().boxed()
}

/// One open watch of a stream.
pub struct Open<T> {
    watching: Watching,
    /// Changes that the watch has taken from the hub but hasn't sent yet.
    backlog: Backlog,
    pub delivery: Delivery,
    /// The protocol's own data for this watch.
    pub own: T,
}

impl<T> Open<T> {
    /// The first revision that wasn't completely sent.
    pub fn next_revision(&self) -> Revision {
        self.backlog.next_revision().unwrap_or_else(|| self.watching.next_revision())
    }

    /// The revision from which a new watch would miss nothing; 0 while a snapshot isn't whole.
    pub fn resume_revision(&self) -> Revision {
        if self.watching.is_in_snapshot() { 0 } else { self.next_revision() }
    }

    /// The revision up to which all of this watch's events were sent; `None` if events are pending.
    pub fn progress(&self) -> Option<Revision> {
        if self.backlog.next_revision().is_some() { None } else { self.watching.progress() }
    }

    pub fn filter(&self) -> &Filter {
        self.watching.filter()
    }
}

/// The next message of a watch.
pub enum Update<E, T> {
    /// A part of a snapshot of the watched keys; see [`Step::Snapshot`].
    Snapshot {
        revision: Revision,
        keys: Vec<KeyVersion>,
        complete: bool,
    },
    Events(Portion<E>),
    /// The watch has ended. Holds the reason and the removed watch.
    Over(End, Open<T>),
}

/// The open watches of a stream, keyed by the numbers that the protocol gives them. `W` encodes
/// their events, and `T` is the protocol's data for each watch.
pub struct Turns<W, T> {
    service: Service,
    mailbox: Mailbox,
    pause: Pause,
    outbox: Outbox,
    /// The watch whose backlog has more messages. No other watch gets a turn until they are sent,
    /// so that the outbox counts all that the stream holds.
    unfinished: Option<u64>,
    starved: Starved,
    /// The memory for the `unfinished` watch, if that watch has waited for it.
    reserved: Option<Share>,
    /// The number of turns since the last update.
    idle_turns: usize,
    /// Removing a watch ends it.
    pub watches: BTreeMap<u64, Open<T>>,
    wording: PhantomData<fn() -> W>,
}

impl<W: Wording, T> Turns<W, T> {
    pub fn new(service: Service, outbox: Outbox) -> Self {
        let (mailbox, pause, watches) = (Mailbox::default(), Pause::default(), BTreeMap::new());
        Self {
            service,
            mailbox,
            pause,
            outbox,
            unfinished: None,
            starved: Starved::default(),
            reserved: None,
            idle_turns: 0,
            watches,
            wording: PhantomData,
        }
    }

    /// Starts a watch under a number that no other watch has. It doesn't wait for this member to
    /// catch up, which would hold up the other watches: see [`prepared`].
    pub async fn begin(
        &mut self,
        number: u64,
        filter: Filter,
        begin: Begin,
        delivery: Delivery,
        own: T,
    ) -> Result<&Open<T>, ServiceError> {
        let watching = self.service.watch(filter, begin, &self.mailbox, number).await?;
        // etcd's recipes start a watch for each wait, and a pause would delay the lock's hand-off.
        self.pause = Pause::default();
        let open = Open { watching, backlog: Backlog::default(), delivery, own };
        Ok(self.watches.entry(number).insert_entry(open).into_mut())
    }

    /// Returns this member's newest revision if all watches have sent every event up to it, and
    /// otherwise `None`.
    pub fn all_sent(&self) -> Option<Revision> {
        // Check the mailbox first. It lists every watch with unsent changes, so a busy stream can
        // answer without visiting each watch.
        if self.mailbox.is_empty() { self.sent(self.watches.values()) } else { None }
    }

    /// Returns this member's newest revision if this watch has sent every event up to it.
    /// [`Self::all_sent`] does the same for all watches.
    pub fn sent_up_to(&self, number: u64) -> Option<Revision> {
        self.sent(self.watches.get(&number).into_iter())
    }

    fn sent<'a>(&self, mut open: impl Iterator<Item = &'a Open<T>> + Clone) -> Option<Revision>
    where
        T: 'a,
    {
        let watches = open.clone().map(|open| &*open.watching.feed);
        if open.any(|open| open.backlog.next_revision().is_some()) {
            None
        } else {
            self.service.member().hub.all_sent(watches)
        }
    }

    /// Waits until [`Self::take`] may return an update, and must be called. Cancel safe.
    pub async fn ready(&mut self) {
        if self.unfinished.is_some() {
            return self.pause.turn(&self.mailbox).await;
        }
        self.outbox.empty();
        tokio::select! {
            biased;
            (number, share) = self.starved.next(&self.outbox) => {
                self.unfinished = Some(number);
                self.reserved = Some(share);
            }
            () = self.pause.turn(&self.mailbox) => {}
        }
    }

    /// Returns the next update of the watch whose turn it is, if that watch has an update. Not
    /// cancel safe: the watch would lose its turn, though no events.
    pub async fn take(&mut self) -> Option<(u64, Update<W::Event, T>)> {
        let update = self.next().await;
        self.idle_turns = if update.is_some() { 0 } else { self.idle_turns + 1 };
        if self.idle_turns == tunable("watch-idle-turns", IDLE_TURNS_MAX) {
            self.idle_turns = 0;
            tokio::task::yield_now().await;
        }
        update
    }

    async fn next(&mut self) -> Option<(u64, Update<W::Event, T>)> {
        let number = self.unfinished.take().or_else(|| self.mailbox.take())?;
        let reserved = self.reserved.take();
        let open = self.watches.get_mut(&number)?;
        if open.backlog.next_revision().is_none() {
            let step = open.watching.try_step(&self.outbox, reserved).await;
            match step.inspect_err(|&bytes| self.starved.add(number, bytes)).ok()? {
                Step::Idle | Step::Again => return None,
                Step::Snapshot { revision, keys, complete } => {
                    return Some((number, Update::Snapshot { revision, keys, complete }));
                }
                Step::Events(changes) => open.backlog.add(changes),
                Step::Over(end) => return self.over(number, end),
            }
        }
        self.events(number)
    }

    /// Returns the next events from a watch's backlog.
    fn events(&mut self, number: u64) -> Option<(u64, Update<W::Event, T>)> {
        let open = self.watches.get_mut(&number)?;
        let changes = open.backlog.changes();
        match open.backlog.next::<W>(&open.watching, open.delivery) {
            Ok(events) => {
                if open.backlog.next_revision().is_some() {
                    self.unfinished = Some(number);
                    self.mailbox.ready(number);
                }
                self.pause.begin(changes, || self.service.member().hub.watches());
                Some((number, Update::Events(events)))
            }
            Err(TooLarge(revision)) => {
                let end = open.watching.pass_over(revision);
                if end.is_none() {
                    // Drop the backlog: the snapshot that follows includes its changes.
                    open.backlog = Backlog::default();
                }
                self.over(number, end?)
            }
        }
    }

    fn over(&mut self, number: u64, end: End) -> Option<(u64, Update<W::Event, T>)> {
        Some((number, Update::Over(end, self.watches.remove(&number)?)))
    }
}
