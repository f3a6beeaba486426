//! The task behind a watcher. It streams changes from one member, and resumes on another if the
//! stream breaks.
//!
//! The task tracks its position with one number: the next revision to deliver. A new stream begins
//! at that revision, and the task drops events of earlier revisions. Progress reports advance the
//! position while nothing changes, so that a resumed watch doesn't ask for compacted history. An
//! interrupted snapshot can't be resumed, and starts over.

use std::{
    convert::Infallible,
    mem,
    sync::Arc,
    time::{Duration, Instant},
};

use futures::StreamExt as _;
use parking_lot::Mutex;
use ringfence_proto::v1::{self, watch_canceled::Reason, watch_response::Response};
use tokio::{
    sync::{Notify, mpsc, oneshot},
    time::sleep,
};
use tonic::Status;

use super::{
    continuity::{Opened, Witness},
    convert::{event, key_value},
    keys::KeySelector,
    options::WatchOptions,
    types::{EventKind, WatchItem},
};
use crate::{
    call::{
        Backoff, Cause, Dispatcher, Distrust, Error, Known, Origin, Result, Revision, Subject, Toward, Trouble, Turn,
        Verdict, caught, classify,
    },
    wire::{Address, millis},
};

/// The longest interval between progress reports. The task switches to another member if the
/// current member sends nothing for a little over three intervals.
const PROGRESS_MAX: Duration = Duration::from_secs(5);
const PROGRESS_MIN: Duration = Duration::from_millis(100);
/// A proxy answers the pings for a hung member. So behind a proxy, the task asks for a report after
/// the first of these times, and waits the second for it.
const PROXIED_SILENCE: [Duration; 2] = [Duration::from_secs(2), Duration::from_secs(3)];
/// How long a member may take to establish the watch.
const START_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum size of one revision that arrives in parts. No server sends this much. The largest
/// revision has 40 MiB of keys, two values, and 64 MiB of previous versions.
const REVISION_BYTES_MAX: usize = 128 << 20;

/// An item for the watcher, and the position that the watch has reached after that item.
#[derive(Debug)]
pub(crate) struct Step {
    pub(crate) item: WatchItem,
    pub(crate) next: Revision,
}

/// The watch's position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Position {
    /// Nothing has been received yet, so the watch starts where its options say.
    Start,
    /// The watch is receiving the snapshot of this revision.
    Snapshot(Revision),
    /// The watch continues from this revision.
    From(Revision),
}

/// Shared by a watcher and its task.
#[derive(Debug, Default)]
pub(crate) struct Signals {
    pub(crate) wants_progress: Notify,
    /// Why the streams broke or were refused.
    pub(crate) cause: Mutex<Cause>,
}

pub(crate) struct Follower {
    pub(crate) signals: Arc<Signals>,
    dispatcher: Arc<Dispatcher>,
    options: WatchOptions,
    items: mpsc::Sender<Result<Step>>,
    ready: Option<oneshot::Sender<Result<Revision>>>,
    position: Position,
    /// The events of a revision whose last part hasn't arrived yet.
    parts: Parts,
    backoff: Backoff,
    tried: Vec<Address>,
    distrust: Distrust,
    /// How often the client had moved to another cluster when the last stream started. If the
    /// dispatcher's count now differs, `position` belongs to the former cluster.
    moves: Option<u64>,
    witness: Option<Witness>,
}

#[derive(Default)]
struct Parts {
    events: Vec<v1::Event>,
    bytes: usize,
}

/// Why a stream ended.
enum StreamEnd {
    /// The watcher was dropped or closed.
    Unread,
    /// The watch ends with this error.
    Failed(Error),
    /// The watch starts over from a new snapshot.
    Restart,
    /// The watch resumes on another member.
    Broken(Trouble),
}

impl Follower {
    pub(crate) fn new(
        dispatcher: Arc<Dispatcher>,
        options: WatchOptions,
        items: mpsc::Sender<Result<Step>>,
        ready: oneshot::Sender<Result<Revision>>,
    ) -> Self {
        let position = match options.start {
            0 => Position::Start,
            revision => Position::From(revision),
        };
        Self {
            signals: Arc::default(),
            backoff: Backoff::new(&dispatcher.retry),
            dispatcher,
            options,
            items,
            ready: Some(ready),
            position,
            parts: Parts::default(),
            tried: Vec::new(),
            distrust: Distrust::default(),
            moves: None,
            witness: None,
        }
    }

    pub(crate) async fn run(self) {
        let items = self.items.clone();
        tokio::select! {
            biased;
            () = items.closed() => {}
            ended = caught(self.follow()) => if let Err(error) = ended {
                drop(items.send(Err(error)).await);
            },
        }
    }

    async fn fail(self, error: Error) {
        match self.ready {
            Some(ready) => drop(ready.send(Err(error))),
            None => drop(self.items.send(Err(error)).await),
        }
    }

    async fn follow(mut self) {
        loop {
            if let Err(error) = self.dispatcher.logged_in(None).await {
                return self.fail(error).await;
            }
            // A caller waits for a new watch, so it goes ahead of those that resume.
            let turn = if self.ready.is_some() { None } else { self.dispatcher.turnstile.turn().await };
            let Some(address) = self.dispatcher.pick(Toward::Home, &self.tried) else {
                drop(turn);
                self.tried.clear();
                // If TLS fails with every member, a watch that is still starting ends with an
                // error. A watch that is already established keeps retrying.
                if let Some(error) = self.distrust.of_all()
                    && let Some(ready) = self.ready.take()
                {
                    drop(ready.send(Err(error)));
                    return;
                }
                sleep(self.backoff.pause()).await;
                continue;
            };
            let begun = Instant::now();
            let end = match self.follow_at(&address, turn).await {
                StreamEnd::Failed(Error::Refused { reason, message, .. })
                    if reason == "INVALID_ARGUMENT"
                        && Box::pin(self.dispatcher.may_lack_token(&address, begun)).await =>
                {
                    StreamEnd::Broken(Trouble { message, ..Trouble::default() })
                }
                // A link has no status, so it reports a refused token as an outage.
                StreamEnd::Broken(Trouble { message, .. }) if message.contains("the token") => {
                    let reason = "UNIDENTIFIED".to_owned();
                    self.judge(&address, Error::Refused { reason, message, metadata: Default::default() }, begun).await
                }
                StreamEnd::Failed(error) => self.judge(&address, error, begun).await,
                end => end,
            };
            match end {
                StreamEnd::Unread => return,
                StreamEnd::Failed(error) => return self.fail(error).await,
                StreamEnd::Restart => (self.position, self.witness) = (Position::Start, None),
                StreamEnd::Broken(trouble) => {
                    tracing::debug!(%address, message = %trouble.message, "the watch resumes on another member");
                    self.dispatcher.failed(&address, &trouble);
                    self.distrust.note(&address, &trouble);
                    self.signals.cause.lock().note(&address, &trouble);
                    self.tried.push(address);
                    #[cfg(madsim)]
                    if let (Position::From(next), None) = (&mut self.position, &self.ready) {
                        ringfence_probes::hit(ringfence_probes::marks::WATCH_RESUMED);
                        ringfence_probes::plant!(WatchResumesEarly if *next > 1 => *next -= 1);
                        ringfence_probes::plant!(WatchResumesLate => *next += 1);
                    }
                }
            }
        }
    }

    /// Decides whether a member's refusal ends the watch. It doesn't if the client can show another
    /// token than the one that it had at `begun`.
    async fn judge(&mut self, address: &Address, refusal: Error, begun: Instant) -> StreamEnd {
        let verdict = self.dispatcher.with_renewed_token(Verdict::Final(refusal), begun);
        self.dispatcher.verified(address, verdict).await.into()
    }

    /// Streams the watch from one member until the stream ends.
    async fn follow_at(&mut self, address: &Address, mut turn: Turn) -> StreamEnd {
        if matches!(self.position, Position::Snapshot(_)) {
            self.position = Position::Start;
        }
        // Discard the parts of an incomplete revision: the new stream resends that revision from
        // its first part.
        let parts = Parts::default();
        #[cfg(madsim)]
        if !self.parts.events.is_empty() {
            ringfence_probes::hit(ringfence_probes::marks::BROKE_BETWEEN_PARTS);
        }
        #[cfg(madsim)]
        ringfence_probes::plant!(PartsKeptAfterBreak => let parts = std::mem::take(&mut self.parts));
        self.parts = parts;
        let known = self.dispatcher.known();
        let member = self.dispatcher.member(address);
        let opening = member.watch(self.create(), self.options.shares_connection);
        let dispatcher = Arc::clone(&self.dispatcher);
        let out_of_touch = dispatcher.out_of_touch(address);
        tokio::pin!(out_of_touch);
        let opened = tokio::select! {
            biased;
            opened = member.progress.unless_silent(START_TIMEOUT, opening) => opened,
            () = &mut out_of_touch => None,
        };
        let (requests, mut answers) = match opened {
            Some(Ok(stream)) => stream,
            Some(Err(status)) => return stream_end(&status),
            None => return StreamEnd::Broken(Trouble::unreached("opening the watch timed out")),
        };
        let asking = ask_for_progress(self.signals.clone(), &requests);
        tokio::pin!(asking);
        let mut silence_max = START_TIMEOUT;
        // A member that reads history for the watch may be slow to report.
        let (mut is_current, mut may_ask) = (self.position == Position::Start, false);
        loop {
            let silent = async {
                if !may_ask {
                    return member.progress.silence(silence_max).await;
                }
                sleep(PROXIED_SILENCE[0]).await;
                let _ = requests.try_send(progress_request());
                member.progress.silence(PROXIED_SILENCE[1]).await;
            };
            let answer = tokio::select! {
                biased;
                answer = answers.next() => match answer {
                    Some(Ok(answer)) => answer,
                    Some(Err(status)) => return stream_end(&status),
                    None => return StreamEnd::Broken(Trouble::member("the stream of a watch ended")),
                },
                () = &mut out_of_touch => return StreamEnd::Broken(Trouble::member("its health check failed")),
                never = &mut asking => match never {},
                () = silent => return StreamEnd::Broken(Trouble::member("the watch went silent")),
            };
            silence_max = self.progress_interval() * 3 + Duration::from_secs(2);
            is_current |= matches!(answer.response, Some(Response::Progress(_)));
            may_ask = is_current && self.options.progress.is_none() && member.is_proxied();
            if let Err(end) = self.take(address, answer, known).await {
                return end;
            }
            // The turn includes the checks of the first message, which may make calls.
            drop(turn.take());
        }
    }

    fn create(&self) -> v1::WatchCreate {
        let KeySelector { key, range_end, prefix, .. } = self.options.select.clone();
        let (start_revision, snapshot) = match self.position {
            Position::From(revision) => (revision, false),
            Position::Start | Position::Snapshot(_) => (0, self.options.snapshot),
        };
        v1::WatchCreate {
            watch_id: 1,
            key,
            range_end,
            prefix,
            start_revision,
            snapshot,
            no_put: self.options.no_put,
            no_delete: self.options.no_delete,
            prev_kv: self.options.prev,
            progress_interval_ms: millis(self.progress_interval()),
            fragment: true,
        }
    }

    fn progress_interval(&self) -> Duration {
        let wanted = self.options.progress.unwrap_or(PROGRESS_MAX);
        wanted.clamp(PROGRESS_MIN, PROGRESS_MAX)
    }

    /// Handles one message from the member. `known` dates from before the stream was opened.
    async fn take(&mut self, address: &Address, answer: v1::WatchResponse, known: Known) -> Result<(), StreamEnd> {
        if let Some(header) = answer.header {
            let is_first = matches!(answer.response, Some(Response::Created(_)));
            if is_first || matches!(answer.response, Some(Response::Canceled(_))) {
                Box::pin(self.check_history(address, header, known, is_first)).await?;
            } else if self.moves != Some(self.dispatcher.moves()) || self.dispatcher.deliver(&header).is_foreign() {
                // The next stream's first message decides how the watch goes on.
                return Err(StreamEnd::Broken(Trouble::member("the cluster has changed")));
            }
        }
        match answer.response {
            Some(Response::Created(created)) => {
                self.created(created.start_revision);
                Ok(())
            }
            Some(Response::Snapshot(part)) => self.snapshot(part).await,
            Some(Response::Events(events)) => self.events(events).await,
            Some(Response::Progress(progress)) => self.progress(progress.revision),
            Some(Response::Canceled(canceled)) => Err(self.canceled(canceled)),
            // An empty message is the member's answer to a liveness check.
            None if answer.header.is_none() => Ok(()),
            None => Err(StreamEnd::Failed(Error::Protocol { message: "watch: an empty message".to_owned() })),
        }
    }

    /// Checks that a stream's first or last message belongs to the watch's history.
    async fn check_history(
        &mut self,
        address: &Address,
        header: v1::ResponseHeader,
        known: Known,
        is_first: bool,
    ) -> Result<(), StreamEnd> {
        let origin = self.dispatcher.heard(address, Some(header)).await.map_err(StreamEnd::Broken)?;
        let opened = Opened { dispatcher: &self.dispatcher, address, header, known };
        if is_first && self.ready.is_some() {
            opened.begins(&self.options).await?;
        } else if is_first && self.moves == Some(self.dispatcher.moves()) {
            opened.resumes(self.next(), self.witness.as_ref().filter(|_| origin == Origin::Own)).await?;
        }
        if self.ready.is_some() {
            // The watch has delivered nothing, so earlier moves don't concern it.
            self.moves = None;
        }
        self.check_cluster(header.revision)
    }

    /// Ends the stream if the client has moved to another cluster, where the watch's position is
    /// meaningless. A watch that asked for a snapshot starts over. Any other watch fails with an
    /// error which says that history is compacted up to `revision`.
    fn check_cluster(&mut self, revision: Revision) -> Result<(), StreamEnd> {
        let moves = self.dispatcher.moves();
        if self.moves.replace(moves).is_none_or(|before| before == moves) {
            return Ok(());
        }
        Err(match self.options.snapshot {
            true => StreamEnd::Restart,
            false => StreamEnd::Failed(Error::Compacted { compacted: revision }),
        })
    }

    fn created(&mut self, start: Revision) {
        self.tried.clear();
        self.backoff.reset();
        if self.position == Position::Start && !self.options.snapshot && start != 0 {
            self.position = Position::From(start);
        }
        if let Some(ready) = self.ready.take() {
            let _ = ready.send(Ok(self.next()));
        }
    }

    /// The next revision to deliver, or 0 if it isn't known yet.
    fn next(&self) -> Revision {
        match self.position {
            Position::From(revision) => revision,
            Position::Start | Position::Snapshot(_) => 0,
        }
    }

    async fn snapshot(&mut self, part: v1::WatchSnapshot) -> Result<(), StreamEnd> {
        let first = match self.position {
            Position::Start => true,
            // A different revision means that the member has started a new snapshot, because the
            // previous snapshot's revision was compacted.
            Position::Snapshot(revision) => part.revision != revision,
            // The member also starts a new snapshot if this watch was read too slowly.
            Position::From(_) if self.options.snapshot => true,
            Position::From(_) => {
                return Err(StreamEnd::Failed(Error::Protocol {
                    message: "watch: a snapshot that was not asked for".to_owned(),
                }));
            }
        };
        self.position = match part.complete {
            true => Position::From(part.revision + 1),
            false => Position::Snapshot(part.revision),
        };
        let kvs: Vec<_> = part.kvs.into_iter().map(key_value).collect();
        if let Some(newest) = kvs.iter().max_by_key(|kv| kv.mod_revision) {
            self.witness = Some(Witness::of(newest, part.revision));
        }
        self.deliver(WatchItem::Snapshot { first, complete: part.complete, revision: part.revision, kvs }).await
    }

    async fn events(&mut self, part: v1::WatchEvents) -> Result<(), StreamEnd> {
        if part.more {
            return self.parts.add(part.events);
        }
        let mut events = mem::take(&mut self.parts).events;
        events.extend(part.events);
        let next = self.next();
        let events: Vec<_> = events.into_iter().map(event).filter(|event| event.kv.mod_revision >= next).collect();
        // The member sends whole revisions, so the watch can continue after the last event's
        // revision.
        let Some(last) = events.last() else {
            return Ok(());
        };
        self.position = Position::From(last.kv.mod_revision + 1);
        // Without deletions, the watch can't know that the version outlived its own revision.
        if last.kind == EventKind::Put && !self.options.no_delete {
            self.witness = Some(Witness::of(&last.kv, last.kv.mod_revision));
        }
        self.deliver(WatchItem::Events(events)).await
    }

    /// Advances the position. Forwards the progress report only if the channel has capacity: a
    /// watcher that isn't reading doesn't need the report.
    fn progress(&mut self, revision: Revision) -> Result<(), StreamEnd> {
        if let Position::From(next) = self.position {
            self.position = Position::From(next.max(revision + 1));
            let step = Step { item: WatchItem::Progress(self.next() - 1), next: self.next() };
            let _ = self.items.try_send(Ok(step));
        }
        Ok(())
    }

    fn canceled(&mut self, canceled: v1::WatchCanceled) -> StreamEnd {
        if let Position::From(next) = self.position {
            self.position = Position::From(next.max(canceled.next_revision));
        }
        let compacted = canceled.compacted_revision;
        match canceled.reason() {
            Reason::Compacted | Reason::Slow if self.options.snapshot => StreamEnd::Restart,
            Reason::Compacted => StreamEnd::Failed(Error::Compacted { compacted }),
            Reason::Slow => StreamEnd::Failed(Error::TooSlow { next: self.next(), compacted }),
            Reason::Invalid => StreamEnd::Failed(Error::Refused {
                reason: "INVALID_ARGUMENT".to_owned(),
                message: canceled.message,
                metadata: Default::default(),
            }),
            Reason::Unavailable | Reason::Requested => StreamEnd::Broken(Trouble::member(canceled.message)),
        }
    }

    async fn deliver(&mut self, item: WatchItem) -> Result<(), StreamEnd> {
        let next = self.next();
        let sent = self.items.send(Ok(Step { item, next })).await;
        sent.map_err(|_| StreamEnd::Unread)
    }
}

impl Parts {
    fn add(&mut self, events: Vec<v1::Event>) -> Result<(), StreamEnd> {
        let versions = events.iter().flat_map(|event| event.kv.iter().chain(&event.prev_kv));
        self.bytes += versions.map(|kv| kv.key.len() + kv.value.len()).sum::<usize>();
        self.events.extend(events);
        if self.bytes > REVISION_BYTES_MAX {
            let message = format!("watch: a revision of more than {REVISION_BYTES_MAX} bytes");
            return Err(StreamEnd::Failed(Error::Protocol { message }));
        }
        Ok(())
    }
}

/// Forwards the watcher's requests for a progress report to the member.
async fn ask_for_progress(signals: Arc<Signals>, requests: &mpsc::Sender<v1::WatchRequest>) -> Infallible {
    loop {
        signals.wants_progress.notified().await;
        // Ignore a failed send: the task that reads the answers notices a broken stream.
        let _ = requests.send(progress_request()).await;
    }
}

fn progress_request() -> v1::WatchRequest {
    v1::WatchRequest { request: Some(v1::watch_request::Request::Progress(v1::WatchProgressRequest {})) }
}

fn stream_end(status: &Status) -> StreamEnd {
    classify(status, Subject::default()).into()
}

impl From<Verdict> for StreamEnd {
    fn from(verdict: Verdict) -> Self {
        match verdict {
            Verdict::NotDone(trouble) | Verdict::Unknown(trouble) => Self::Broken(trouble),
            Verdict::Final(error) => Self::Failed(error),
        }
    }
}
