//! Serves the watches that one client has opened on its stream.

use std::time::Duration;

use futures::{StreamExt, stream::BoxStream};
use ringfence_core::{Revision, limits::KEY_BYTES_MAX};
use ringfence_service::{
    Service, ServiceError,
    metrics::{ETCD, Outcome},
    streams::{Open, Turns, Update, prepared},
    watch::{Begin, Delivery, End, Filter, Outbox, Portion},
};
use tokio::time::{Instant, sleep, sleep_until};
use tonic::{Code, Status};

use super::{
    convert::{Wording, change, span},
    standby,
};
use crate::{
    errors::{self, COMPACTED, EtcdError, TOO_LARGE, TOO_MANY_REQUESTS},
    frontend::{header, signed},
    proto::{
        etcdserverpb::{self as pb, watch_create_request::FilterType, watch_request::RequestUnion as WatchAction},
        mvccpb,
    },
};

/// Maximum number of watches on one stream. It is high, because etcd's libraries put all of a
/// program's watches on one stream.
const WATCHES_MAX: usize = 100_000;

/// The interval between progress notifications, for a watch that asked for them and has had no
/// events.
const PROGRESS_EVERY: Duration = Duration::from_secs(5);

/// The delay before a stream fails with a temporary error. The Go client reopens the stream at
/// once, and would otherwise spin.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// Why a watch can't be created.
enum Refused {
    /// A permanent refusal: the server cancels the watch, and clients don't retry it.
    ForGood(String),
    /// A temporary refusal: the server ends the stream, and clients reopen its watches.
    ForNow(Status),
}

impl From<&str> for Refused {
    fn from(reason: &str) -> Self {
        Self::ForGood(reason.to_owned())
    }
}

impl From<Status> for Refused {
    fn from(status: Status) -> Self {
        if status.code() == Code::Unavailable {
            // Reword the message, because the Go client closes its watches for good when it sees
            // etcd's exact "no leader".
            Self::ForNow(Status::unavailable(format!("the watch can't begin now: {}", status.message())))
        } else {
            status.message().into()
        }
    }
}

/// The watch id of a response that belongs to no single watch.
const NO_WATCH: i64 = -1;

/// The client's messages.
pub type Requests = BoxStream<'static, Received>;
type Received = Result<pb::WatchRequest, Status>;

/// The newest revision that this member had applied or acknowledged when a request arrived.
type Arrival = Result<Revision, ServiceError>;

/// Notes the revision at which these requests arrive. A progress report must include that revision.
fn arrival(service: Service, requests: &[Received]) -> impl Future<Output = Arrival> + use<> {
    let mut actions = requests.iter().flatten().map(|request| &request.request_union);
    let wants_progress = actions.any(|action| matches!(action, Some(WatchAction::ProgressRequest(_))));
    async move {
        let revision = service.own_revision().await?;
        if wants_progress {
            service.await_own_writes().await?;
        }
        Ok(revision)
    }
}

/// A watch's progress settings.
#[derive(Clone, Copy)]
struct Progress {
    /// The watch asked for progress notifications.
    wanted: bool,
    /// The watch got events since the last progress check.
    got_events: bool,
}

/// The watches of one client's stream.
pub struct Watches {
    service: Service,
    /// The client's requests; `None` once it has closed its side.
    requests: Option<BoxStream<'static, (Received, Arrival)>>,
    /// The open watches, by their ids cast to unsigned.
    open: Turns<Wording, Progress>,
    /// The next id to try for a watch whose client lets the server choose.
    next_id: i64,
    /// The client sent a progress request that hasn't been answered yet.
    all_asked: bool,
    /// The ids of the watches that are due for a progress notification. Only watches that have
    /// caught up with this member get the notification.
    due: Vec<u64>,
    /// The time of the next progress check.
    progress_at: Instant,
    /// The access rules changed, and the caller's credentials no longer allow one of its watches.
    rules_changed: bool,
}

impl Watches {
    /// Starts without watches, for a client that sends these requests.
    pub fn new(service: Service, requests: Requests, outbox: Outbox) -> Self {
        let (open, progress_at) = (Turns::new(service.clone(), outbox), Instant::now() + PROGRESS_EVERY);
        let reader = service.clone();
        let requests = prepared(requests, move |group| arrival(reader.clone(), group));
        let (due, rules_changed) = (Vec::new(), false);
        Self { service, requests: Some(requests), open, next_id: 0, all_asked: false, due, progress_at, rules_changed }
    }

    /// Waits for the next response; `None` at the end. Not cancel safe: drop the stream after
    /// cancelling.
    pub async fn next(&mut self) -> Option<Result<pb::WatchResponse, Status>> {
        loop {
            if self.rules_changed {
                // `UNAVAILABLE` makes clients log in again and resume their watches. A watch that
                // is still forbidden is refused when the client resumes it.
                return Some(Err(errors::own(Code::Unavailable, "the access rules have changed: watch again")));
            }
            if let Some(response) = self.progress() {
                return Some(Ok(response));
            }
            if self.requests.is_none() && self.open.watches.is_empty() {
                return None;
            }
            let request = async {
                match &mut self.requests {
                    Some(requests) => requests.next().await,
                    None => std::future::pending().await,
                }
            };
            let response = tokio::select! {
                biased;
                request = request => match request {
                    Some((Ok(request), arrival)) => match self.request(request, arrival).await.transpose() {
                        Ok(response) => response,
                        Err(status) => return Some(Err(status)),
                    },
                    // The connection is gone, so the client won't receive this status.
                    Some((Err(status), _)) => return Some(Err(status)),
                    // The client has closed its side, but may keep reading.
                    None => {
                        self.requests = None;
                        None
                    }
                },
                () = self.open.ready() => self.take().await,
                () = sleep_until(self.progress_at) => {
                    self.progress_at = Instant::now() + PROGRESS_EVERY;
                    let quiet = self.open.watches.iter_mut().filter_map(|(&number, open)| {
                        let got_events = std::mem::take(&mut open.own.got_events);
                        (open.own.wanted && !got_events).then_some(number)
                    });
                    self.due = quiet.collect();
                    None
                }
            };
            if let Some(response) = response {
                return Some(Ok(response));
            }
        }
    }

    /// Returns the next progress notification that is due, if any. The notification names a
    /// revision up to which all events were sent.
    fn progress(&mut self) -> Option<pb::WatchResponse> {
        if self.all_asked
            && let Some(revision) = self.open.all_sent()
        {
            self.all_asked = false;
            return Some(self.response(NO_WATCH, revision));
        }
        while let Some(number) = self.due.pop() {
            if let Some(revision) = self.open.sent_up_to(number) {
                return Some(self.response(number.cast_signed(), revision));
            }
        }
        None
    }

    async fn request(
        &mut self,
        request: pb::WatchRequest,
        arrival: Arrival,
    ) -> Option<Result<pb::WatchResponse, Status>> {
        match request.request_union? {
            WatchAction::CreateRequest(create) => Some(match self.create_counted(create, arrival).await {
                Ok(response) => Ok(response),
                Err(Refused::ForNow(status)) => {
                    sleep(RETRY_PAUSE).await;
                    Err(status)
                }
                Err(Refused::ForGood(reason)) => Ok(pb::WatchResponse {
                    created: true,
                    canceled: true,
                    cancel_reason: reason,
                    ..self.response_now(NO_WATCH)
                }),
            }),
            WatchAction::CancelRequest(pb::WatchCancelRequest { watch_id }) => {
                self.open.watches.remove(&watch_id.cast_unsigned())?;
                Some(Ok(pb::WatchResponse { canceled: true, ..self.response_now(watch_id) }))
            }
            WatchAction::ProgressRequest(_) => {
                // A member that stops ends the stream instead.
                arrival.ok()?;
                self.all_asked = !self.open.watches.is_empty();
                None
            }
        }
    }

    async fn create_counted(
        &mut self,
        create: pb::WatchCreateRequest,
        arrival: Arrival,
    ) -> Result<pb::WatchResponse, Refused> {
        let created = self.create(create, arrival).await;
        self.service.meter().count(&ETCD, "Watch/Create", Outcome::of_result(&created));
        created
    }

    /// Creates a watch, or returns the reason for refusing it.
    async fn create(&mut self, create: pb::WatchCreateRequest, arrival: Arrival) -> Result<pb::WatchResponse, Refused> {
        let start = u64::try_from(create.start_revision).map_err(|_| Refused::ForGood(text(COMPACTED)))?;
        if create.key.len().max(create.range_end.len()) > KEY_BYTES_MAX {
            return Err(Refused::ForGood(text(TOO_LARGE)));
        }
        let leaves_out = |kind: FilterType| create.filters.contains(&kind.into());
        let (no_put, no_delete) = (leaves_out(FilterType::Noput), leaves_out(FilterType::Nodelete));
        let span = span(create.key, create.range_end).ok_or("mvcc: watcher range is empty")?;
        let filter = Filter { span, no_put, no_delete, prev_kv: create.prev_kv };
        let id = self.id(create.watch_id).ok_or("mvcc: duplicate watch ID provided on the WatchStream")?;
        if self.open.watches.len() >= WATCHES_MAX {
            return Err(Refused::ForGood(text(TOO_MANY_REQUESTS)));
        }
        let now = arrival.map_err(errors::status)?;
        if start == 0 {
            // The watch counts against the caller's rate, but a refusal would end it for good.
            let _ = self.service.count_request();
        }
        let begin = Begin::At(if start == 0 { now + 1 } else { start });
        let delivery = if create.fragment { Delivery::InParts } else { Delivery::Whole(usize::MAX) };
        let progress = Progress { wanted: create.progress_notify, got_events: false };
        self.open.begin(id.cast_unsigned(), filter, begin, delivery, progress).await.map_err(errors::status)?;
        // A client that loses the stream before the first event resumes from this header's
        // revision.
        Ok(pb::WatchResponse { created: true, ..self.response(id, now) })
    }

    /// Returns the watch id that the client chose, or a free id if the client sent 0. Returns
    /// `None` if the chosen id is taken.
    fn id(&mut self, named: i64) -> Option<i64> {
        if named != 0 {
            return (!self.open.watches.contains_key(&named.cast_unsigned())).then_some(named);
        }
        while self.open.watches.contains_key(&self.next_id.cast_unsigned()) {
            self.next_id += 1;
        }
        self.next_id += 1;
        Some(self.next_id - 1)
    }

    /// Takes the next update, serving the watches round-robin, and converts it to a response.
    async fn take(&mut self) -> Option<pb::WatchResponse> {
        let (number, update) = self.open.take().await?;
        match update {
            Update::Events(Portion { events, more }) => self.events(number, events, more),
            Update::Over(end, open) => self.over(number, end, open).await,
            // etcd watches never ask for an initial snapshot.
            Update::Snapshot { .. } => None,
        }
    }

    fn events(&mut self, number: u64, events: Vec<mvccpb::Event>, more: bool) -> Option<pb::WatchResponse> {
        self.open.watches.get_mut(&number)?.own.got_events = true;
        let revision = events.last()?.kv.as_ref()?.mod_revision.cast_unsigned();
        Some(pb::WatchResponse { events, fragment: more, ..self.response(number.cast_signed(), revision) })
    }

    /// Handles a watch that the service has ended. If the next revision that the watch needs is
    /// exactly the newest compacted revision, the watch resumes instead, because etcd still
    /// delivers that revision. So does a [standby]'s watch.
    async fn over(&mut self, number: u64, end: End, open: Open<Progress>) -> Option<pb::WatchResponse> {
        let canceled = pb::WatchResponse { canceled: true, ..self.response_now(number.cast_signed()) };
        let (End::Compacted { compacted } | End::Slow { compacted }) = end else {
            // etcd watches have no size limit for a revision, so a watch that wasn't compacted can
            // only have ended because the access rules now forbid it.
            self.rules_changed = true;
            return None;
        };
        let missed = match open.next_revision() {
            next if next == compacted => self.service.remains(next, open.filter()).await.map(|changed| (changed, next)),
            _ => None,
        };
        let missed = match missed {
            None => standby::missed(&self.service, open.filter(), open.next_revision(), compacted).await,
            missed => missed,
        };
        if let Some((changed, up_to)) = missed {
            let (filter, begin) = (open.filter().clone(), Begin::At(up_to + 1));
            if self.open.begin(number, filter, begin, open.delivery, open.own).await.is_ok() {
                return self.events(number, changed.into_iter().map(change).collect(), false);
            }
        }
        Some(pb::WatchResponse { compact_revision: signed(compacted), ..canceled })
    }

    /// Builds a response at the current revision. Don't use it for a watch that stays open, because
    /// that watch may not have received all events up to that revision.
    fn response_now(&self, watch_id: i64) -> pb::WatchResponse {
        self.response(watch_id, self.service.header(0).revision)
    }

    fn response(&self, watch_id: i64, revision: Revision) -> pb::WatchResponse {
        pb::WatchResponse { header: header(self.service.header_at(revision)), watch_id, ..Default::default() }
    }
}

fn text(error: EtcdError) -> String {
    Status::from(error).message().to_owned()
}
