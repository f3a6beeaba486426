//! Reads watch streams without our client, which would hide duplicate and outdated events. Each
//! stream has several watches, and one watch may be cancelled while the others continue.

use std::{collections::BTreeMap, time::Duration};

use futures::{StreamExt, stream};
use rand::RngExt;
use ringfence_core::Span;
use ringfence_proto::v1::{
    Event, KeyValue, WatchCancel, WatchCreate, WatchProgressRequest, WatchRequest, WatchResponse, event::Kind,
    watch_canceled::Reason, watch_client::WatchClient, watch_request::Request, watch_response::Response,
};
use tonic::{Status, transport::Endpoint};

use crate::{
    history::{Action, Answer, Ended, OpenCall, OpenWait, OpenWatch, Read, Seen, Told, Version, Wants},
    techniques::Technique,
    workload::{
        draw,
        moments::slow_watches,
        plain::{
            etcd_watches,
            watching::{Subject, await_events, record_previous},
        },
        worker::Worker,
    },
    world,
};

/// One of the watches on a stream.
struct Reading {
    open: OpenWatch,
    /// The keys received so far of a snapshot that arrives in parts.
    snapshot: Vec<Seen>,
    snapshot_revision: u64,
    from: u64,
    /// A read of no keys, which stands for the start of a watch from the present.
    beginning: Option<OpenCall>,
    wants_previous: bool,
    /// Set from the confirmation of the watch until its end.
    waiting: Option<OpenWait>,
    over: bool,
}

/// A stream's watches, by their ids.
type Readings = BTreeMap<u64, Reading>;

/// The requests to send on a stream, each with its delay.
type TimedRequests = Vec<(Duration, Request)>;

pub(in crate::workload) async fn raw_watcher(mut worker: Worker) {
    while !worker.stopped() {
        if worker.draws_etcd() {
            etcd_watches::watch(&mut worker).await;
            continue;
        }
        if worker.chance(0.2) && worker.common.testbed.plan().allows(Technique::FallingBehind) {
            slow_watches::watch(&mut worker, 100.0, 3_000.0).await;
            worker.rest(10.0, 100.0).await;
            continue;
        }
        let server = worker.any_server().unwrap_or(1);
        let mut readings = BTreeMap::new();
        let mut asked = TimedRequests::new();
        for id in 1..=draw::count(&mut worker.rng, 1, 3) {
            let (create, open) = create(&mut worker, id);
            let nothing = Action::List { prefix: "nothing/".to_owned(), read: Read::Linearizable };
            let beginning = (create.start_revision == 0).then(|| worker.begin(nothing));
            readings.insert(
                id,
                Reading {
                    open,
                    snapshot: Vec::new(),
                    snapshot_revision: 0,
                    from: create.start_revision,
                    beginning,
                    wants_previous: create.prev_kv,
                    waiting: None,
                    over: false,
                },
            );
            asked.push((Duration::ZERO, Request::Create(create)));
        }
        if worker.chance(0.5) {
            asked.push((worker.time(10.0, 3_000.0), Request::Progress(WatchProgressRequest {})));
        }
        if readings.len() > 1 {
            asked.push((worker.time(10.0, 10_000.0), Request::Cancel(WatchCancel { watch_id: 1 })));
        }
        let life = worker.time(200.0, 15_000.0);
        worker.stop().or(tokio::time::timeout(life, follow(&worker, server, asked, &mut readings))).await;
        drop(readings);
        worker.rest(1.0, 3_000.0).await;
    }
}

fn create(worker: &mut Worker, watch_id: u64) -> (WatchCreate, OpenWatch) {
    let Subject { prefix, is_key, from, wants } = Subject::draw(worker);
    let snapshot = from == 0 && worker.chance(0.5);
    // Sometimes express the prefix as a key range, to test that form too.
    let range_end = Span::end_of_prefix(prefix.as_bytes()).filter(|_| worker.chance(0.3));
    let create = WatchCreate {
        watch_id,
        key: prefix.into(),
        prefix: range_end.is_none() && !is_key,
        range_end: range_end.unwrap_or_default(),
        start_revision: from,
        snapshot,
        no_put: wants == Wants::Deletions,
        no_delete: wants == Wants::Puts,
        progress_interval_ms: worker.rng.random_range(100..2_000),
        prev_kv: worker.chance(0.3),
        ..WatchCreate::default()
    };
    (create, worker.recorder().watch(worker.me(), prefix, from, snapshot).wanting(wants))
}

/// Records all messages of a stream until the stream ends.
async fn follow(worker: &Worker, server: u64, asked: TimedRequests, readings: &mut Readings) {
    let ended = said(worker, server, asked, readings).await.err();
    let ended = ended.as_ref().map_or("the stream ended", Status::message);
    for reading in readings.values().filter(|reading| !reading.over) {
        reading.open.told(Told::Failed(ended.to_owned()));
    }
}

async fn said(worker: &Worker, server: u64, asked: TimedRequests, readings: &mut Readings) -> Result<(), Status> {
    let unavailable = |error: tonic::transport::Error| Status::unavailable(error.to_string());
    let channel = Endpoint::from_shared(world::endpoint(server)).map_err(unavailable)?.connect_lazy();
    let requests = stream::iter(asked).then(|(after, request)| async move {
        tokio::time::sleep(after).await;
        WatchRequest { request: Some(request) }
    });
    // Keep the request stream open, since ending it would end the watches.
    let requests = Box::pin(requests.chain(stream::pending()));
    let mut answers = WatchClient::new(channel).watch(requests).await?.into_inner();
    while let Some(WatchResponse { watch_id, response, .. }) = answers.message().await? {
        if let (Some(reading), Some(response)) = (readings.get_mut(&watch_id), response) {
            reading.take(worker, server, response);
        }
    }
    Ok(())
}

impl Reading {
    fn take(&mut self, worker: &Worker, server: u64, response: Response) {
        let Self { open, snapshot, snapshot_revision, from, beginning, wants_previous, waiting, over } = self;
        match response {
            Response::Snapshot(part) => {
                // The member begins again if a slow reader's snapshot is compacted.
                if std::mem::replace(snapshot_revision, part.revision) != part.revision {
                    snapshot.clear();
                }
                snapshot.extend(part.kvs.iter().map(seen));
                if part.complete {
                    open.told(Told::Snapshot { revision: part.revision, found: std::mem::take(snapshot) });
                }
            }
            Response::Events(told) => {
                for event in told.events.iter().filter(|_| *wants_previous) {
                    let Version { key, revision, .. } = version(event);
                    let creates = event.kv.as_ref().is_some_and(|kv| kv.version == 1);
                    if event.prev_kv.is_some() || !creates {
                        record_previous(worker, &key, event.prev_kv.as_ref().map(seen), revision);
                    }
                }
                open.told(Told::Events(told.events.iter().map(version).collect()));
            }
            Response::Progress(told) => open.told(Told::Progress { revision: told.revision }),
            Response::Canceled(end) => {
                *over = true;
                *waiting = None;
                // The member promises that a watch which resumes there misses nothing.
                if end.next_revision > (*from).max(1) {
                    open.told(Told::Progress { revision: end.next_revision - 1 });
                }
                open.told(match end.reason() {
                    Reason::Compacted | Reason::Slow => Told::Compacted { oldest: end.compacted_revision + 1 },
                    reason => Told::Failed(format!("{reason:?}")),
                });
            }
            Response::Created(created) => {
                *waiting = Some(await_events(worker, open, server));
                // A watch from the present begins where a linearizable read would.
                if let Some((read, revision)) = beginning.take().zip(created.start_revision.checked_sub(1)) {
                    read.end(Ended::Ok(Answer::Read { found: Vec::new(), revision }));
                }
            }
        }
    }
}

fn seen(kv: &KeyValue) -> Seen {
    Seen::new(&kv.key, &kv.value, kv.mod_revision)
}

fn version(event: &Event) -> Version {
    let Seen { key, value, mod_revision } = event.kv.as_ref().map(seen).unwrap_or_else(|| seen(&KeyValue::default()));
    Version { revision: mod_revision, key, value: (event.kind() == Kind::Put).then_some(value) }
}
