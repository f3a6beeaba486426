//! Watches through etcd's API, as its Go client does: several watches share a stream, and resume on
//! another member after their last event or progress report.

use std::collections::BTreeMap;

use futures::{StreamExt, stream};
use ringfence_core::Span;
use ringfence_etcd_proto::{
    etcdserverpb::{
        WatchCancelRequest, WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse,
        watch_client::WatchClient, watch_create_request::FilterType, watch_request::RequestUnion,
    },
    mvccpb::{Event, event::EventType},
};
use tokio::time::{sleep, timeout};
use tonic::Status;

use super::{
    etcd_keys::{revision, seen},
    watching::{Subject, await_events, record_previous},
};
use crate::{
    history::{OpenWait, OpenWatch, Seen, Told, Version, Wants},
    workload::{draw, worker::Worker},
};

/// The id of a progress report for all watches of a stream.
const ALL_WATCHES: i64 = -1;
/// The id of the watch that the worker sometimes cancels.
const CANCELLED: i64 = 2;

struct Reading {
    open: OpenWatch,
    /// The request that resumes the watch.
    request: WatchCreateRequest,
    /// The fragments of an incomplete revision.
    events: Vec<Event>,
    /// Set once the present stream has confirmed the watch.
    waiting: Option<OpenWait>,
}

/// Keeps a few watches through a few streams.
pub(in crate::workload) async fn watch(worker: &mut Worker) {
    let ids = 1..=draw::count(&mut worker.rng, 1, 3).cast_signed();
    let mut readings: BTreeMap<i64, Reading> = ids.map(|id| (id, Reading::draw(worker, id))).collect();
    for _ in 0..=worker.below(4) {
        let life = worker.time(200.0, 30_000.0);
        worker.stop().or(timeout(life, follow(worker, &mut readings))).await;
        for reading in readings.values_mut() {
            reading.events.clear();
            reading.waiting = None;
        }
        worker.rest(1.0, 1_000.0).await;
    }
}

async fn follow(worker: &mut Worker, readings: &mut BTreeMap<i64, Reading>) -> Result<(), Status> {
    let creates = Vec::from_iter(readings.values().map(|reading| RequestUnion::CreateRequest(reading.request.clone())));
    let mut later = vec![RequestUnion::ProgressRequest(WatchProgressRequest {}); worker.below(2) * 40];
    later.extend(worker.chance(0.3).then_some(RequestUnion::CancelRequest(WatchCancelRequest { watch_id: CANCELLED })));
    let pause = worker.time(2.0, 500.0);
    let later = stream::iter(later).then(move |request| async move {
        sleep(pause).await;
        request
    });
    let requests = stream::iter(creates).chain(later).map(|request| WatchRequest { request_union: Some(request) });
    let requests = Box::pin(requests.chain(stream::pending()));
    let caller = worker.new_grpc_caller();
    let mut answers = WatchClient::new(caller.channel()?).watch(requests).await?.into_inner();
    while !readings.is_empty()
        && let Some(answer) = answers.message().await?
    {
        if answer.canceled {
            let end = match answer.compact_revision.unsigned_abs() {
                0 if answer.watch_id == CANCELLED && answer.cancel_reason.is_empty() => {
                    Told::Failed("Requested".to_owned())
                }
                0 => Told::Failed(answer.cancel_reason),
                compacted => Told::Compacted { oldest: compacted + 1 },
            };
            readings.remove(&answer.watch_id).inspect(|reading| reading.open.told(end));
        } else if answer.watch_id == ALL_WATCHES {
            let confirmed = readings.values_mut().filter(|reading| reading.waiting.is_some());
            confirmed.for_each(|reading| reading.progress(revision(answer.header)));
        } else if let Some(reading) = readings.get_mut(&answer.watch_id) {
            reading.take(worker, caller.server, answer);
        }
    }
    Ok(())
}

impl Reading {
    fn draw(worker: &mut Worker, watch_id: i64) -> Self {
        let Subject { prefix, is_key, from, wants } = Subject::draw(worker);
        let end = Span::end_of_prefix(prefix.as_bytes()).unwrap_or_else(|| "\0".into());
        let request = WatchCreateRequest {
            watch_id,
            key: prefix.into(),
            range_end: if is_key { Default::default() } else { end },
            start_revision: from.cast_signed(),
            filters: match wants {
                Wants::All => Vec::new(),
                Wants::Puts => vec![FilterType::Nodelete.into()],
                Wants::Deletions => vec![FilterType::Noput.into()],
            },
            progress_notify: worker.chance(0.5),
            prev_kv: worker.chance(0.5),
            fragment: worker.chance(0.5),
        };
        let open = worker.recorder().watch(worker.me(), prefix, from, false).wanting(wants);
        Self { open, request, events: Vec::new(), waiting: None }
    }

    fn take(&mut self, worker: &Worker, server: u64, mut answer: WatchResponse) {
        if answer.created {
            self.waiting = Some(await_events(worker, &self.open, server));
        }
        if answer.events.is_empty() {
            // A confirmation's revision counts only for a watch from the present.
            if !answer.created || self.request.start_revision == 0 {
                self.progress(revision(answer.header));
            }
            return;
        }
        self.events.append(&mut answer.events);
        if !answer.fragment {
            let events = std::mem::take(&mut self.events);
            self.open.told(Told::Events(events.into_iter().map(|event| version(worker, event)).collect()));
            // Other clients resume from the header, so it must not be ahead of the events.
            self.progress(revision(answer.header));
        }
    }

    fn progress(&mut self, revision: u64) {
        self.open.told(Told::Progress { revision });
        self.request.start_revision = self.request.start_revision.max(revision.cast_signed() + 1);
    }
}

fn version(worker: &Worker, event: Event) -> Version {
    let is_put = event.r#type() == EventType::Put;
    let Seen { key, value, mod_revision } = seen(&event.kv.unwrap_or_default());
    if let Some(previous) = &event.prev_kv {
        record_previous(worker, &key, Some(seen(previous)), mod_revision);
    }
    Version { revision: mod_revision, key, value: is_put.then_some(value) }
}
