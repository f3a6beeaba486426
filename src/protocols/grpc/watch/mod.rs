//! `ringfence.v1.Watch`.
//!
//! A stream builds its next message only when the connection has room for it. So a client that
//! doesn't read costs only one message, which its [`Outbox`] counts, and each watch's buffer. The
//! server doesn't handle that client's requests until the client reads again. The watches of a
//! stream take turns in sending.

#[cfg(all(test, not(madsim)))]
mod tests;
mod wording;

use std::{
    collections::{BTreeSet, VecDeque},
    ops::ControlFlow,
    time::Duration,
};

use futures::{
    StreamExt,
    channel::oneshot,
    future::BoxFuture,
    stream::{self, BoxStream},
};
use ringfence_core::limits::KEY_BYTES_MAX;
use ringfence_listen::{limits::MESSAGE_BYTES_MAX, messages};
use ringfence_metrics::{GRPC, Outcome};
use ringfence_proto::v1::{
    self, watch_canceled::Reason, watch_request, watch_response::Response as Answer, watch_server,
};
use ringfence_service::{
    Freshness, Leaving, Service, ServiceError,
    streams::{Turns, Update, prepared},
    watch::{Begin, Delivery, End, Filter, Outbox, Portion},
};
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::io::InspectWriter;
use tonic::{Code, Request, Status, Streaming};

use self::wording::{GrpcWording, WHOLE};
use crate::{
    convert::{self, header},
    convert_request::span,
    errors::{self, Reply},
    frontend::Frontend,
};

/// Maximum number of watches on one stream.
pub const WATCHES_MAX: usize = 1000;

/// The id of the only watch that a client opens on a link.
const LINK_WATCH_ID: u64 = 1;

const PROGRESS_MS: u64 = 10_000;
const PROGRESS_MS_MIN: u64 = 100;
const PROGRESS_MS_MAX: u64 = 3_600_000;

/// The client's messages.
pub type Requests = BoxStream<'static, Received>;
type Received = Result<v1::WatchRequest, Status>;
/// The answers to the client.
pub type Responses = BoxStream<'static, Sent>;
type Sent = Result<v1::WatchResponse, Status>;

#[ringfence_async_impl::async_impl]
impl watch_server::Watch for Frontend {
    type WatchStream = Responses;

    async fn watch(&self, request: Request<Streaming<v1::WatchRequest>>) -> Reply<Responses> {
        let outbox = self.service.outbox();
        let mut response = messages::respond(self.respond(request.into_inner().boxed(), WHOLE, outbox.clone()));
        response.extensions_mut().insert(outbox);
        Ok(response)
    }
}

impl Frontend {
    /// Returns the responses to a client's requests. `delivery` applies to watches that don't ask
    /// for fragments.
    fn respond(&self, requests: Requests, delivery: Delivery, outbox: Outbox) -> Responses {
        let responses = ResponseStream::new(Session::new(self.service.clone(), requests, delivery, outbox));
        let responses = stream::unfold(responses, |mut responses| async { Some((responses.next().await?, responses)) });
        #[cfg(madsim)]
        let responses = with_gaps(responses.boxed());
        responses.boxed()
    }

    /// Serves a [link](ringfence_link) after its handshake, until the link ends.
    pub async fn serve_watches(&self, wire: impl ringfence_link::Wire + 'static) {
        let rules = ringfence_link::Rules {
            bytes_max: MESSAGE_BYTES_MAX,
            check: |message| crate::transport::check("/ringfence.v1.Watch/Watch", message),
            is_question: |request: &v1::WatchRequest| request.request.is_none(),
            // A client that has stopped reading also stops pinging, so silence must not close the
            // link.
            silence_max: None,
        };
        let (outbox, (on_stall, stalled)) = (self.service.outbox(), oneshot::channel::<()>());
        outbox.on_stall(move || drop(on_stall));
        let written = outbox.clone();
        let wire = InspectWriter::new(wire, move |_| written.moved());
        let served = ringfence_link::answer(wire, rules, |requests| {
            #[cfg(madsim)]
            let requests = crate::transport::noted("/ringfence.v1.Watch/Watch", requests);
            // Send each revision in one message. A client on a link accepts much larger messages
            // than a gRPC client, and may be too old to ask for fragments.
            let answers = self.respond(requests.boxed(), Delivery::Whole(usize::MAX), outbox.clone());
            // A link has no status, so an error ends it. A refused login first ends its one watch.
            answers.scan((), |(), said| {
                std::future::ready(match said {
                    Err(refusal) if refusal.code() == Code::Unauthenticated => {
                        let response = Some(Answer::Canceled(canceled(Reason::Unavailable, refusal.message(), 0)));
                        Some(v1::WatchResponse { header: header(&self.service, 0), watch_id: LINK_WATCH_ID, response })
                    }
                    said => said.ok(),
                })
            })
        });
        let ended = tokio::select! {
            biased;
            _ = stalled => Err(Status::aborted("the client has stopped reading")),
            ended = served => ended,
        };
        if let Err(error) = ended {
            tracing::debug!(%error, "a link for watches broke off");
        }
    }
}

/// Serves a stream for this caller, since the simulated gRPC carries no credentials.
#[cfg(madsim)]
pub fn serve(service: Service, requests: Requests) -> Responses {
    let outbox = service.outbox();
    Frontend { service }.respond(requests, WHOLE, outbox)
}

#[cfg(madsim)]
fn as_outage(error: ServiceError) -> ServiceError {
    if let ServiceError::Unidentified(why) = error { ServiceError::Apart(why.into()) } else { error }
}

/// Pauses after each part of a revision, so that a simulated fault can strike between two parts.
#[cfg(madsim)]
fn with_gaps(responses: Responses) -> impl futures::Stream<Item = Sent> {
    stream::unfold((responses, false), |(mut responses, follows_part)| async move {
        if follows_part {
            ringfence_probes::messages::wait_between_parts().await;
        }
        let sent = responses.next().await?;
        let is_part = matches!(&sent, Ok(v1::WatchResponse { response: Some(Answer::Events(part)), .. }) if part.more);
        Some((sent, (responses, is_part)))
    })
}

/// How long a member that isn't participating in the cluster keeps a new stream open. Without this
/// delay, the member would close the stream at once for lack of a quorum. The client's first watch
/// would then never get the refusal that names the real cause.
const REFUSAL_TIME: Duration = Duration::from_secs(2);

/// Yields a stream's responses until this member stops or loses its quorum, and then yields the
/// final messages.
struct ResponseStream {
    session: Session,
    /// Resolves when this member stops or loses its quorum.
    leaves: BoxFuture<'static, Leaving>,
    /// The final messages, once the stream is ending.
    farewell: Option<VecDeque<Sent>>,
}

impl ResponseStream {
    fn new(session: Session) -> Self {
        let service = session.service.clone();
        let leaving = service.leaving();
        let leaves = Box::pin(async move {
            if service.taking_part().await.is_err() {
                let _ = timeout(REFUSAL_TIME, service.stopping()).await;
            }
            leaving.await
        });
        Self { leaves, session, farewell: None }
    }

    /// Waits for the next message; `None` at the end.
    async fn next(&mut self) -> Option<Sent> {
        loop {
            if let Some(words) = &mut self.farewell {
                return words.pop_front();
            }
            tokio::select! {
                biased;
                why = &mut self.leaves => self.farewell = Some(self.session.farewell(why)),
                said = self.session.next() => match said {
                    ControlFlow::Continue(Some(answer)) => return Some(Ok(answer)),
                    ControlFlow::Continue(None) => {}
                    ControlFlow::Break(why) => self.farewell = Some(why.map(Err).into_iter().collect()),
                },
            }
        }
    }
}

/// The timer for a watch's progress messages.
struct Progress {
    interval: Duration,
    /// When the next progress message is due, unless another message is sent first.
    due: Instant,
    /// The time of the watch's entry in [`Session::timers`]. Other messages don't move the entry,
    /// so it may be earlier than `due`.
    timer: Instant,
}

impl Progress {
    fn restart(&mut self) {
        self.due = Instant::now() + self.interval;
    }
}

/// Whether this member has caught up far enough to begin a request's watch.
type CaughtUp = Result<(), ServiceError>;

fn begin_of(create: &v1::WatchCreate) -> Begin {
    match create.start_revision {
        _ if create.snapshot => Begin::Snapshot,
        0 => Begin::Next,
        revision => Begin::At(revision),
    }
}

/// Catches up for the watches that these requests create. A watch that names no revision must start
/// after every write that the client has seen acknowledged.
fn catch_up(service: Service, requests: &[Received]) -> impl Future<Output = CaughtUp> + use<> {
    let mut begins = requests.iter().flatten().filter_map(|request| match &request.request {
        Some(watch_request::Request::Create(create)) => Some(begin_of(create)),
        _ => None,
    });
    let creates = begins.clone().next().is_some();
    let needs_leader = begins.any(|begin| !matches!(begin, Begin::At(_)));
    async move {
        if needs_leader {
            service.fresh(Freshness::Linearizable).await?;
        }
        if creates {
            return service.await_own_writes().await;
        }
        // A progress report must not trail an earlier read.
        service.finish_publishing();
        Ok(())
    }
}

/// Why a watch didn't begin.
enum NotCreated {
    /// The cluster refuses the stream's token.
    Login(Status),
    Other(v1::WatchCanceled),
}

impl From<v1::WatchCanceled> for NotCreated {
    fn from(canceled: v1::WatchCanceled) -> Self {
        Self::Other(canceled)
    }
}

/// The open watches of one stream.
struct Session {
    service: Service,
    /// `None` once the client has closed its side.
    requests: Option<BoxStream<'static, (Received, CaughtUp)>>,
    open: Turns<GrpcWording, Progress>,
    /// The next time to look at each watch's progress timer, with the watch's id.
    timers: BTreeSet<(Instant, u64)>,
    /// The ids of watches whose progress request hasn't been answered yet.
    owed: Vec<u64>,
    /// How large revisions are delivered to watches that don't ask for fragments.
    delivery: Delivery,
}

impl Session {
    fn new(service: Service, requests: Requests, delivery: Delivery, outbox: Outbox) -> Self {
        let open = Turns::new(service.clone(), outbox);
        let reader = service.uncounted();
        let requests = prepared(requests, move |group| catch_up(reader.clone(), group));
        Self { service, requests: Some(requests), open, timers: BTreeSet::new(), owed: Vec::new(), delivery }
    }

    /// Waits for the next request, event or timer, and returns the message to send, if any.
    ///
    /// Returns `Break` when the stream is over: with a status if the request stream failed, and
    /// with `None` if the client has closed its side and no watch is open.
    async fn next(&mut self) -> ControlFlow<Option<Status>, Option<v1::WatchResponse>> {
        if let Some(answer) = self.owed_progress() {
            return ControlFlow::Continue(Some(answer));
        }
        if self.requests.is_none() && self.open.watches.is_empty() {
            return ControlFlow::Break(None);
        }
        let due = self.timers.first().map(|(time, _)| *time);
        let request = async {
            match &mut self.requests {
                Some(requests) => requests.next().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            request = request => match request {
                Some((Ok(request), caught_up)) => match self.request(request, caught_up).await {
                    Ok(answer) => ControlFlow::Continue(answer),
                    Err(refusal) => ControlFlow::Break(Some(refusal)),
                },
                // If the connection is gone, this status is simply dropped.
                Some((Err(status), _)) => ControlFlow::Break(Some(errors::requests_ended(status, MESSAGE_BYTES_MAX))),
                // The client has closed its side, but may keep reading.
                None => {
                    self.requests = None;
                    ControlFlow::Continue(None)
                }
            },
            () = self.open.ready() => ControlFlow::Continue(self.step().await),
            () = at(due) => ControlFlow::Continue(self.due_progress()),
        }
    }

    /// Handles a request. An error ends the stream.
    async fn request(
        &mut self,
        request: v1::WatchRequest,
        caught_up: CaughtUp,
    ) -> Result<Option<v1::WatchResponse>, Status> {
        Ok(match request.request {
            Some(watch_request::Request::Create(create)) => {
                let id = create.watch_id;
                let created = self.create(create, caught_up).await;
                self.service.meter().count(&GRPC, "Watch/Create", Outcome::of_result(&created));
                Some(match created {
                    Ok(start_revision) => self.answer(id, Answer::Created(v1::WatchCreated { start_revision })),
                    // A stream keeps its token, so only a new stream helps. Clients then treat the
                    // refusal like any call's: they replace their token, or tell their user.
                    Err(NotCreated::Login(refusal)) if self.open.watches.is_empty() => return Err(refusal),
                    Err(NotCreated::Login(refusal)) => {
                        self.answer(id, Answer::Canceled(canceled(Reason::Invalid, refusal.message(), 0)))
                    }
                    Err(NotCreated::Other(canceled)) => self.answer(id, Answer::Canceled(canceled)),
                })
            }
            Some(watch_request::Request::Cancel(v1::WatchCancel { watch_id })) => {
                let Some(open) = self.open.watches.remove(&watch_id) else { return Ok(None) };
                self.timers.remove(&(open.own.timer, watch_id));
                let canceled = canceled(Reason::Requested, "", open.resume_revision());
                Some(self.answer(watch_id, Answer::Canceled(canceled)))
            }
            Some(watch_request::Request::Progress(_)) => {
                self.owed = self.open.watches.keys().copied().collect();
                None
            }
            // The request is of a kind that only a newer version knows.
            None => Some(self.answer(0, Answer::Canceled(canceled(Reason::Invalid, "the request is not known", 0)))),
        })
    }

    async fn create(&mut self, create: v1::WatchCreate, caught_up: CaughtUp) -> Result<u64, NotCreated> {
        let (filter, interval) = self.check(&create).map_err(|why| canceled(Reason::Invalid, &why, 0))?;
        let begin = begin_of(&create);
        let counted = if matches!(begin, Begin::At(_)) { Ok(()) } else { self.service.count_request() };
        let admitted = caught_up.and(counted).map_err(errors::status);
        admitted.map_err(|status| canceled(Reason::Unavailable, status.message(), create.start_revision))?;
        let delivery = if create.fragment { Delivery::InParts } else { self.delivery };
        let due = Instant::now() + interval;
        let progress = Progress { interval, due, timer: due };
        let opened = self.open.begin(create.watch_id, filter, begin, delivery, progress).await;
        #[cfg(madsim)]
        ringfence_probes::plant!(RefusedLoginLooksLikeOutage => let opened = opened.map_err(as_outage));
        let opened = opened.map_err(|error| match error {
            ServiceError::Unidentified(_) => NotCreated::Login(errors::status(error)),
            _ if error.is_forbidden() => canceled(Reason::Invalid, &error.to_string(), 0).into(),
            error => canceled(Reason::Unavailable, errors::status(error).message(), create.start_revision).into(),
        })?;
        let start_revision = opened.next_revision();
        self.timers.insert((due, create.watch_id));
        #[cfg(madsim)]
        ringfence_probes::plant!(ProgressAhead => self.owed.push(create.watch_id));
        Ok(start_revision)
    }

    fn check(&self, create: &v1::WatchCreate) -> Result<(Filter, Duration), String> {
        let id = create.watch_id;
        if id == 0 {
            return Err("watch_id must not be 0".to_owned());
        }
        if self.open.watches.contains_key(&id) {
            return Err(format!("watch {id} is open already; the existing watch continues"));
        }
        if self.open.watches.len() >= WATCHES_MAX {
            return Err(format!(
                "{WATCHES_MAX} watches are open on this stream, which is the limit; open another stream"
            ));
        }
        if create.snapshot && create.start_revision != 0 {
            return Err("start_revision must be 0 with snapshot".to_owned());
        }
        if create.key.len() > KEY_BYTES_MAX || create.range_end.len() > KEY_BYTES_MAX {
            return Err(format!("a key is longer than {KEY_BYTES_MAX} bytes, which is the limit"));
        }
        let span = span(create.key.clone(), create.range_end.clone(), create.prefix, false)
            .map_err(|status| status.message().to_owned())?;
        let interval_ms = match create.progress_interval_ms {
            0 => PROGRESS_MS,
            given @ PROGRESS_MS_MIN..=PROGRESS_MS_MAX => given,
            given => {
                return Err(format!(
                    "progress_interval_ms is {given}, and must be {PROGRESS_MS_MIN} to {PROGRESS_MS_MAX}, or 0"
                ));
            }
        };
        let v1::WatchCreate { no_put, no_delete, prev_kv, .. } = *create;
        let filter = Filter { span, no_put, no_delete, prev_kv };
        Ok((filter, Duration::from_millis(interval_ms)))
    }

    /// Takes the next update, serving the watches round-robin, and converts it to a message.
    async fn step(&mut self) -> Option<v1::WatchResponse> {
        let (id, update) = self.open.take().await?;
        let answer = match update {
            Update::Snapshot { revision, keys, complete } => {
                let kvs = keys.into_iter().map(convert::key_value).collect();
                Answer::Snapshot(v1::WatchSnapshot { revision, kvs, complete })
            }
            Update::Events(Portion { events, more }) => Answer::Events(v1::WatchEvents { events, more }),
            Update::Over(end, open) => {
                self.timers.remove(&(open.own.timer, id));
                return Some(self.answer(id, Answer::Canceled(over(end, open.resume_revision()))));
            }
        };
        self.open.watches.get_mut(&id)?.own.restart();
        Some(self.answer(id, answer))
    }

    /// Returns the next progress message that the client has asked for. Skips watches that aren't
    /// caught up, because those watches are about to send events or a snapshot anyway.
    fn owed_progress(&mut self) -> Option<v1::WatchResponse> {
        while let Some(id) = self.owed.pop() {
            if let Some(answer) = self.progress(id) {
                return Some(answer);
            }
        }
        None
    }

    /// Handles the earliest timer. Returns its watch's progress message, if that is due.
    fn due_progress(&mut self) -> Option<v1::WatchResponse> {
        let (_, id) = self.timers.pop_first()?;
        let is_due = self.open.watches.get_mut(&id)?.own.due <= Instant::now();
        let answer = if is_due { self.progress(id) } else { None };
        let own = &mut self.open.watches.get_mut(&id)?.own;
        own.timer = own.due;
        self.timers.insert((own.timer, id));
        answer
    }

    fn progress(&mut self, id: u64) -> Option<v1::WatchResponse> {
        let open = self.open.watches.get_mut(&id)?;
        open.own.restart();
        let revision = open.progress()?;
        Some(self.answer(id, Answer::Progress(v1::WatchProgress { revision })))
    }

    fn answer(&self, watch_id: u64, answer: Answer) -> v1::WatchResponse {
        v1::WatchResponse { header: header(&self.service, 0), watch_id, response: Some(answer) }
    }

    /// Cancels every watch, and returns the cancellation messages, followed by the stream's final
    /// status.
    fn farewell(&mut self, why: Leaving) -> VecDeque<Sent> {
        let words = self.open.watches.iter().map(|(&id, open)| {
            let canceled = canceled(Reason::Unavailable, &why.to_string(), open.resume_revision());
            Ok(self.answer(id, Answer::Canceled(canceled)))
        });
        let words = words.chain([Err(errors::status(why.into()))]).collect();
        self.open.watches.clear();
        words
    }
}

async fn at(due: Option<Instant>) {
    match due {
        Some(due) => sleep_until(due).await,
        None => std::future::pending().await,
    }
}

fn canceled(reason: Reason, message: &str, next_revision: u64) -> v1::WatchCanceled {
    v1::WatchCanceled { reason: reason.into(), message: message.to_owned(), compacted_revision: 0, next_revision }
}

fn over(end: End, next_revision: u64) -> v1::WatchCanceled {
    let (reason, compacted_revision, message) = match end {
        End::Compacted { compacted } => {
            (Reason::Compacted, compacted, "the revisions that the watch needs were compacted away".to_owned())
        }
        End::Slow { compacted } => (
            Reason::Slow,
            compacted,
            "the watch was read too slowly, and the revisions that it needs next were compacted away".to_owned(),
        ),
        End::TooLarge { revision } => (
            Reason::Compacted,
            revision,
            format!(
                "revision {revision} is too large for one message: watch with `fragment` to get it in parts, or read the keys and \
                 watch from revision {} on",
                revision + 1
            ),
        ),
        End::Forbidden => (Reason::Invalid, 0, "the access rules don't allow it any more".to_owned()),
    };
    v1::WatchCanceled { compacted_revision, ..canceled(reason, &message, next_revision) }
}
