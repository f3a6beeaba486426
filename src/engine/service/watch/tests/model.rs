//! Compares random watches with a plain list of events.
//!
//! On several threads, a write can land between a watch's look and its take, and a watch can run
//! between a write's apply and its publication. This test makes those orders on one thread. A watch
//! runs only when its mailbox says so, so a lost wake-up shows as missing events.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use rand::{RngExt as _, SeedableRng as _, rngs::SmallRng};
use ringfence_core::{EventKind, Outcome, Revision, Span, State};
use ringfence_replica::{Observer, Replica};
use tokio::runtime::{Builder, Runtime};

use super::{FakeCluster, bytes, filter, prefix, text};
use crate::watch::{Begin, End, Filter, Hub, Mailbox, Step, WATCH_BUFFER_BYTES_MAX, Watching, catch_up::Found};

const KEYS: [&str; 4] = ["a1", "a2", "a3", "b"];

type Event = (Revision, String, EventKind);

#[derive(Default)]
struct Model {
    /// One event for each revision.
    events: Vec<Event>,
    published: Revision,
    compacted: Revision,
}

impl Model {
    fn newest(&self) -> Revision {
        self.events.len() as Revision
    }

    fn record(&mut self, key: &str, kind: EventKind) {
        self.events.push((self.newest() + 1, key.to_owned(), kind));
    }

    /// Returns the last put of each key that exists at this revision.
    fn keys_at(&self, revision: Revision, span: &Span) -> Vec<Event> {
        let last: BTreeMap<_, _> = self.events[..revision as usize].iter().map(|event| (&event.1, event)).collect();
        let exists = |(_, key, kind): &&Event| *kind == EventKind::Put && span.contains(key.as_bytes());
        last.into_values().filter(exists).cloned().collect()
    }
}

struct Watch {
    watching: Watching,
    mailbox: Mailbox,
    /// The result of a look that awaits its take.
    found: Option<Found>,
    /// The client has all of its events below this revision.
    next: Revision,
    /// The parts of each snapshot so far.
    snapshots: BTreeMap<Revision, Vec<Event>>,
}

impl Watch {
    fn owed(&self, model: &Model, upto: Revision) -> Vec<Event> {
        let Filter { span, no_put, .. } = self.watching.filter();
        let is_owed = |(revision, key, kind): &&Event| {
            (self.next..=upto).contains(revision)
                && span.contains(key.as_bytes())
                && !(*no_put && *kind == EventKind::Put)
        };
        model.events.iter().filter(is_owed).cloned().collect()
    }

    /// Checks a message, and returns whether the watch goes on.
    fn receive(&mut self, step: Step, model: &Model) -> bool {
        match step {
            Step::Idle | Step::Again => {}
            Step::Events(changes) => {
                for change in changes {
                    let events =
                        self.watching.select(&change).map(|it| (change.revision, text(&it.version().key), it.kind()));
                    assert_eq!(Vec::from_iter(events), self.owed(model, change.revision));
                    self.next = change.revision + 1;
                }
            }
            Step::Snapshot { revision, keys, complete } => {
                assert!(revision + 1 >= self.next, "the snapshot goes back");
                let parts = self.snapshots.entry(revision).or_default();
                parts.extend(keys.iter().map(|key| (key.mod_revision, text(&key.key), EventKind::Put)));
                if complete {
                    assert_eq!(std::mem::take(parts), model.keys_at(revision, &self.watching.filter().span));
                    self.next = revision + 1;
                }
            }
            Step::Over(End::Compacted { compacted } | End::Slow { compacted }) => {
                assert!((self.next..=model.compacted).contains(&compacted), "the watch ends without a reason");
                return false;
            }
            Step::Over(end) => panic!("the watch ends with {end:?}"),
        }
        true
    }
}

struct Clients {
    rng: SmallRng,
    runtime: Runtime,
    hub: Arc<Hub>,
    model: Model,
    watches: Vec<Watch>,
}

impl Clients {
    fn act(&mut self) {
        for _ in 0..self.rng.random_range(0..6) {
            match self.rng.random_range(0..4) {
                place if place >= self.watches.len() => self.begin(),
                place if self.rng.random_bool(0.03) => drop(self.watches.remove(place)),
                place => self.advance(place),
            }
            assert_eq!(self.hub.watches(), self.watches.len());
            for watch in &self.watches {
                assert_eq!(watch.owed(&self.model, watch.watching.progress().unwrap_or(0)), [], "progress is ahead");
                let is_idle = watch.found.is_none() && watch.mailbox.is_empty();
                assert!(!is_idle || watch.owed(&self.model, self.model.published).is_empty(), "a wake-up is lost");
            }
        }
    }

    fn begin(&mut self) {
        let Self { rng, hub, model, .. } = self;
        let span = [prefix("a"), prefix("b"), Span::Key(bytes("a1"))][rng.random_range(0..3)].clone();
        let start = rng.random_range(model.compacted.max(1)..model.newest() + 4);
        let begin = [Begin::Next, Begin::Snapshot, Begin::At(start)][rng.random_range(0..3)];
        let next = if begin == Begin::At(start) { start } else { model.published + 1 };
        let mailbox = Mailbox::default();
        let watching =
            Watching::begin(hub, Filter { no_put: rng.random_bool(0.2), ..filter(span) }, begin, &mailbox, 1);
        self.watches.push(Watch { watching, mailbox, found: None, next, snapshots: BTreeMap::new() });
    }

    /// Takes half a step of one watch, if it has work.
    fn advance(&mut self, place: usize) {
        let watch = &mut self.watches[place];
        if let Some(found) = watch.found.take() {
            let step = watch.watching.take(found);
            if !watch.receive(step, &self.model) {
                self.watches.remove(place);
            }
        } else if watch.mailbox.take().is_some() {
            let bytes_max = [100, 300, 1 << 20][self.rng.random_range(0..3)];
            let read = || self.runtime.block_on(self.hub.catch_up.read_in_turn(watch.watching.wanted(bytes_max)));
            watch.found = Some(watch.watching.look(bytes_max).unwrap_or_else(read));
        }
    }

    fn finish(&mut self) {
        for _ in 0..1000 {
            (0..self.watches.len()).rev().for_each(|place| self.advance(place));
        }
        for watch in &self.watches {
            assert!(watch.mailbox.is_empty() && watch.found.is_none(), "the watch never comes to rest");
            assert_eq!(watch.owed(&self.model, Revision::MAX), []);
        }
    }
}

/// Lets the clients act when the state has changed, and the hub doesn't know yet.
#[derive(Default)]
struct BeforeHub(Mutex<Option<Clients>>);

impl BeforeHub {
    fn with<T>(&self, work: impl FnOnce(&mut Clients) -> T) -> T {
        work(self.0.lock().as_mut().unwrap())
    }
}

impl Observer for BeforeHub {
    fn applied(&self, _: u64, _: &Outcome) {
        self.with(Clients::act);
    }

    fn installed(&self, _: u64, _: &State) {
        self.with(Clients::act);
    }
}

#[test]
fn watches_get_exactly_their_events_wherever_writes_land() {
    let large = bytes::Bytes::from(vec![0; WATCH_BUFFER_BYTES_MAX * 2 / 3]);
    for seed in 0..50 {
        println!("seed {seed}");
        let replica = Replica::new();
        let clients = Arc::new(BeforeHub::default());
        replica.observe(clients.clone());
        let cluster = FakeCluster { hub: Hub::new(replica.clone()), replica };
        *clients.0.lock() = Some(Clients {
            rng: SmallRng::seed_from_u64(!seed),
            runtime: Builder::new_current_thread().enable_time().build().unwrap(),
            hub: cluster.hub.clone(),
            model: Model::default(),
            watches: Vec::new(),
        });
        let mut rng = SmallRng::seed_from_u64(seed);
        for _ in 0..60 {
            let key = KEYS[rng.random_range(0..KEYS.len())];
            let newest = cluster.replica.revision();
            let record = |kind| clients.with(|it| it.model.record(key, kind));
            match rng.random_range(0..20) {
                0 if newest > 3 => {
                    clients.with(|it| it.model.compacted = newest - 2);
                    cluster.compact(newest - 2);
                }
                1 => {
                    record(EventKind::Put);
                    cluster.install(&[key]);
                }
                2..5 => cluster.hub.sweep_now(),
                5..9 if clients.with(|it| !it.model.keys_at(newest, &prefix(key)).is_empty()) => {
                    record(EventKind::Delete);
                    cluster.delete(key);
                }
                _ => {
                    record(EventKind::Put);
                    cluster.put(key, if rng.random_bool(0.1) { large.clone() } else { bytes("small") });
                }
            }
            clients.with(|it| it.model.published = it.model.newest());
            clients.with(Clients::act);
        }
        clients.0.lock().take().unwrap().finish();
    }
}
