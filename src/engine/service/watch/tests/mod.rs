//! Tests of the hub, on a replica to which the test applies entries directly.

use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use rand::{RngExt, SeedableRng, rngs::SmallRng};
use ringfence_core::{Command, Delete, Op, Put, Reply, Revision, Span, TxnReply, query::Stats};
use ringfence_replica::Replica;

use super::*;
use crate::fake::{entry, txn};

mod load;
mod model;

struct FakeCluster {
    replica: Arc<Replica>,
    hub: Arc<Hub>,
}

impl FakeCluster {
    fn new() -> Self {
        let replica = Replica::new();
        Self { hub: Hub::new(replica.clone()), replica }
    }

    fn apply(&self, command: Command) {
        self.replica.apply(self.replica.applied() + 1, Some(&entry(0, [command])));
    }

    fn txn(&self, ops: Vec<Op>) -> Revision {
        self.apply(txn(ops));
        self.replica.revision()
    }

    fn put(&self, key: &str, value: impl Into<Bytes>) -> Revision {
        self.txn(vec![put(key, value)])
    }

    fn delete(&self, key: &str) -> Revision {
        self.txn(vec![Op::Delete(Delete::new(Span::Key(bytes(key))))])
    }

    fn compact(&self, revision: Revision) {
        self.apply(Command::Compact { revision });
    }

    fn watch(&self, span: Span, begin: Begin) -> Watching {
        Watching::begin(&self.hub, filter(span), begin, &Mailbox::default(), 1)
    }

    /// Simulates a snapshot from the leader: replaces the state by a copy that also has these keys.
    fn install(&self, keys: &[&str]) {
        let (index, mut state) = self.replica.state();
        for key in keys {
            state.apply(&entry(0, [txn([put(key, "installed")])]));
        }
        self.replica.install(index + keys.len() as u64, state);
    }
}

fn put(key: &str, value: impl Into<Bytes>) -> Op {
    Op::Put(Put::new(bytes(key), value))
}

fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

fn filter(span: Span) -> Filter {
    Filter { span, no_put: false, no_delete: false, prev_kv: false }
}

fn prefix(prefix: &str) -> Span {
    Span::Prefix(bytes(prefix))
}

fn step(watching: &mut Watching) -> Step {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    runtime.block_on(watching.step(&Outbox::on(&crate::limits::budget::Budget::new(super::outbox::BUDGET_BYTES))))
}

/// A watch's output: the revision and key of each event, and how the watch ended.
#[derive(Default, Debug, PartialEq)]
struct Received {
    events: Vec<(Revision, String)>,
    snapshot: Vec<(Revision, String)>,
    complete: bool,
    end: Option<End>,
}

impl Received {
    fn take(&mut self, watching: &mut Watching) -> bool {
        match step(watching) {
            Step::Idle => return false,
            Step::Again => {}
            Step::Snapshot { revision, keys, complete } => {
                // A part of a newer snapshot replaces the parts received so far.
                self.snapshot.retain(|(before, _)| *before == revision);
                self.complete = complete;
                self.snapshot.extend(keys.into_iter().map(|key| (revision, text(&key.key))));
            }
            Step::Events(changes) => {
                for change in &changes {
                    let own: Vec<_> = watching.select(change).collect();
                    assert!(!own.is_empty(), "a change without events for this watch");
                    self.events.extend(own.into_iter().map(|event| (change.revision, text(&event.version().key))));
                }
            }
            Step::Over(end) => {
                self.end = Some(end);
                return false;
            }
        }
        true
    }

    fn drain(watching: &mut Watching) -> Self {
        let mut received = Self::default();
        while received.take(watching) {}
        received
    }
}

fn text(key: &Bytes) -> String {
    String::from_utf8(key.to_vec()).unwrap()
}

fn received(events: &[(Revision, &str)]) -> Vec<(Revision, String)> {
    events.iter().map(|(revision, key)| (*revision, (*key).to_owned())).collect()
}

#[test]
fn a_live_watch_delivers_each_event_once_and_in_order() {
    let cluster = FakeCluster::new();
    cluster.put("a/0", "before");
    let mut watching = cluster.watch(prefix("a/"), Begin::Next);
    let first = cluster.put("a/1", "x");
    cluster.put("b/1", "not for this watch");
    let second = cluster.txn(vec![put("a/2", "x"), put("b/2", "x"), put("a/3", "x")]);
    let third = cluster.delete("a/1");
    let events = Received::drain(&mut watching).events;
    assert_eq!(events, received(&[(first, "a/1"), (second, "a/2"), (second, "a/3"), (third, "a/1")]));
    assert_eq!(Received::drain(&mut watching), Received::default());
}

#[test]
fn a_watch_from_the_past_reads_history_and_then_follows() {
    let cluster = FakeCluster::new();
    let first = cluster.put("a", "1");
    let second = cluster.put("a", "2");
    let mut watching = cluster.watch(Span::Key(bytes("a")), Begin::At(first));
    let mut events = Received::default();
    assert!(events.take(&mut watching));
    let third = cluster.put("a", "3");
    while events.take(&mut watching) {}
    let fourth = cluster.put("a", "4");
    while events.take(&mut watching) {}
    assert_eq!(events.events, received(&[(first, "a"), (second, "a"), (third, "a"), (fourth, "a")]));
}

#[test]
fn a_watch_from_the_past_gets_previous_versions_if_it_asks_for_them() {
    let cluster = FakeCluster::new();
    let first = cluster.put("a", "1");
    cluster.put("a", "2");
    for prev_kv in [true, false] {
        let filter = Filter { prev_kv, ..filter(Span::Key(bytes("a"))) };
        let mut watching = Watching::begin(&cluster.hub, filter, Begin::At(first), &Mailbox::default(), 1);
        assert!(!watching.feed.position().live);
        let Step::Events(changes) = step(&mut watching) else { panic!("no events") };
        let before: Vec<_> = changes.iter().map(|change| change.events[0].prev().map(|prev| prev.value)).collect();
        assert_eq!(before, [None, prev_kv.then(|| bytes("1"))]);
    }
}

#[test]
fn a_watch_passes_over_revisions_without_changes() {
    let cluster = FakeCluster::new();
    cluster.apply(Command::RaiseLevel { level: 2 });
    let first = cluster.put("a", "1");
    cluster.apply(Command::AdvanceRevision { to: 10 });
    assert_eq!(cluster.replica.revision(), 10);
    let mut watches = [first, first + 1, 10, 11].map(|from| cluster.watch(prefix(""), Begin::At(from)));
    let before = watches.each_mut().map(|watching| Received::drain(watching).events);
    assert_eq!(before, [received(&[(first, "a")]), Vec::new(), Vec::new(), Vec::new()]);
    assert!(watches.iter().all(|watching| watching.progress() == Some(10)));
    let next = cluster.put("b", "1");
    for watching in &mut watches {
        assert_eq!(Received::drain(watching).events, received(&[(next, "b")]));
    }
}

#[test]
fn a_watch_from_the_future_begins_there() {
    let cluster = FakeCluster::new();
    cluster.put("a", "1");
    let mut watching = cluster.watch(Span::Key(bytes("a")), Begin::At(4));
    for value in ["2", "3", "4", "5"] {
        cluster.put("a", value);
    }
    assert_eq!(Received::drain(&mut watching).events, received(&[(4, "a"), (5, "a")]));
}

#[test]
fn filters_and_ranges_leave_the_rest_out() {
    let cluster = FakeCluster::new();
    let between = Span::Between { start: bytes("b"), end: bytes("d") };
    let deletions = Filter { span: between, no_put: true, no_delete: false, prev_kv: false };
    let mut watching = Watching::begin(&cluster.hub, deletions, Begin::Next, &Mailbox::default(), 1);
    for key in ["a", "b", "c", "d"] {
        cluster.put(key, "x");
    }
    assert!(matches!(step(&mut watching), Step::Idle));
    let gone: Vec<_> = ["a", "b", "c", "d"].map(|key| cluster.delete(key)).into();
    assert_eq!(Received::drain(&mut watching).events, received(&[(gone[1], "b"), (gone[2], "c")]));
}

#[test]
fn a_slow_watch_is_switched_to_history_and_loses_nothing() {
    let cluster = FakeCluster::new();
    let mut watching = cluster.watch(prefix("a/"), Begin::Next);
    let value = vec![7; 100 << 10];
    let expected: Vec<_> =
        (0..40).map(|i| format!("a/{i}")).map(|key| (cluster.put(&key, value.clone()), key)).collect();
    assert!(!watching.feed.position().live, "forty times 100 KiB are beyond the buffer");
    assert_eq!(watching.feed.position().bytes, 0);
    assert_eq!(Received::drain(&mut watching).events, expected);
    // The watch is live again.
    let last = cluster.put("a/last", "x");
    assert!(watching.feed.position().live);
    assert_eq!(Received::drain(&mut watching).events, received(&[(last, "a/last")]));
}

#[test]
fn a_watch_from_a_compacted_revision_ends_as_compacted() {
    let cluster = FakeCluster::new();
    for value in ["1", "2", "3"] {
        cluster.put("a", value);
    }
    cluster.compact(2);
    let mut watching = cluster.watch(Span::Key(bytes("a")), Begin::At(1));
    assert_eq!(Received::drain(&mut watching).end, Some(End::Compacted { compacted: 2 }));
    assert_eq!(watching.next_revision(), 1);
}

#[test]
fn a_watch_that_falls_behind_a_compaction_ends_as_slow() {
    let cluster = FakeCluster::new();
    let mut watching = cluster.watch(prefix("a"), Begin::Next);
    for _ in 0..20 {
        cluster.put("a", vec![7; 100 << 10]);
    }
    cluster.compact(15);
    assert_eq!(Received::drain(&mut watching).end, Some(End::Slow { compacted: 15 }));
}

#[test]
fn the_compacted_revisions_deletions_are_kept_until_a_snapshot_is_installed() {
    let cluster = FakeCluster::new();
    cluster.put("a", "1");
    cluster.put("b", "1");
    let both = Span::Between { start: bytes("a"), end: bytes("c") };
    let last = cluster.txn(vec![Op::Delete(Delete::new(both)), put("c", "1")]);
    cluster.put("c", "2");
    cluster.compact(last);
    let deletions = cluster.hub.deletions(last).unwrap();
    let keys: Vec<_> = deletions.events.iter().map(|event| text(&event.version().key)).collect();
    assert_eq!(keys, ["a", "b"]);
    assert!(cluster.hub.deletions(last - 1).is_none());
    cluster.install(&[]);
    assert!(cluster.hub.deletions(last).is_none());
}

#[test]
fn an_idle_watch_survives_compaction_and_a_burst() {
    let cluster = FakeCluster::new();
    let mut watching = cluster.watch(prefix("a"), Begin::Next);
    for _ in 0..10 {
        cluster.put("b", "not for this watch");
    }
    cluster.compact(10);
    let expected: Vec<_> = (0..20).map(|_| (cluster.put("a", vec![7; 100 << 10]), "a".to_owned())).collect();
    assert_eq!(Received::drain(&mut watching).events, expected);
}

#[test]
fn a_snapshot_is_followed_by_the_later_events() {
    let cluster = FakeCluster::new();
    let keys: Vec<_> = (0..2500).map(|i| format!("a/{i:04}")).collect();
    for key in &keys {
        cluster.put(key, "x");
    }
    let at = cluster.put("b", "not for this watch");
    let mut watching = cluster.watch(prefix("a/"), Begin::Snapshot);
    let mut events = Received::default();
    assert!(events.take(&mut watching));
    assert_eq!(watching.progress(), None);
    // Between two parts, change one key that was already sent and one that wasn't.
    let first = cluster.put("a/0001", "y");
    let second = cluster.delete("a/2400");
    while events.take(&mut watching) {}
    assert!(events.complete);
    let expected: Vec<_> = keys.iter().map(|key| (at, key.clone())).collect();
    assert_eq!(events.snapshot, expected);
    assert_eq!(events.events, received(&[(first, "a/0001"), (second, "a/2400")]));
}

#[test]
fn a_snapshot_watch_that_was_too_slow_gets_the_present_state_again() {
    let cluster = FakeCluster::new();
    cluster.put("a/1", "x");
    let mut watching = cluster.watch(prefix("a/"), Begin::Snapshot);
    Received::drain(&mut watching);
    for _ in 0..20 {
        cluster.put("a/1", vec![7; 100 << 10]);
    }
    let at = cluster.put("a/2", "x");
    cluster.compact(at);
    let again = Received::drain(&mut watching);
    assert_eq!((again.end, again.complete), (None, true));
    assert_eq!(again.snapshot, received(&[(at, "a/1"), (at, "a/2")]));
    let last = cluster.put("a/3", "x");
    assert_eq!(Received::drain(&mut watching).events, received(&[(last, "a/3")]));
}

#[test]
fn a_snapshot_of_the_empty_state_is_empty() {
    let cluster = FakeCluster::new();
    let mut watching = cluster.watch(prefix(""), Begin::Snapshot);
    let first = cluster.put("a", "x");
    let all = Received::drain(&mut watching);
    assert!(all.complete && all.snapshot.is_empty());
    assert_eq!(all.events, received(&[(first, "a")]));
}

#[test]
fn progress_is_never_ahead_of_delivered_events() {
    let cluster = FakeCluster::new();
    let mut watching = cluster.watch(prefix("a"), Begin::Next);
    let before = cluster.put("b", "x");
    assert_eq!(watching.progress(), Some(before));
    let first = cluster.put("a", "x");
    let after = cluster.put("b", "x");
    assert_eq!(watching.progress(), Some(first - 1));
    assert_eq!(Received::drain(&mut watching).events, received(&[(first, "a")]));
    assert_eq!(watching.progress(), Some(after));
    let future = cluster.watch(prefix("a"), Begin::At(after + 10));
    assert_eq!(future.progress(), None);
}

#[test]
fn an_installed_snapshot_loses_and_duplicates_no_event() {
    let cluster = FakeCluster::new();
    let mut watching = cluster.watch(prefix("a"), Begin::Next);
    let first = cluster.put("a1", "x");
    cluster.install(&["a2", "b", "a3"]);
    let last = cluster.put("a4", "x");
    let events = Received::drain(&mut watching).events;
    assert_eq!(events, received(&[(first, "a1"), (first + 1, "a2"), (first + 3, "a3"), (last, "a4")]));
}

#[test]
fn a_watch_that_is_dropped_leaves_nothing_behind() {
    let cluster = FakeCluster::new();
    let spans = [Span::Key(bytes("a")), prefix("a"), Span::Between { start: bytes("a"), end: bytes("b") }];
    let watches: Vec<_> = spans.into_iter().map(|span| cluster.watch(span, Begin::Next)).collect();
    assert_eq!(cluster.hub.watches(), 3);
    drop(watches);
    assert_eq!(cluster.hub.watches(), 0);
    cluster.put("a", "x");
}

/// For any order of writes, steps, snapshots and compactions, a watch returns exactly the events
/// from its start revision on.
#[test]
fn any_interleaving_delivers_each_event_once_and_in_order() {
    for seed in 0..50 {
        let mut rng = SmallRng::seed_from_u64(seed);
        let cluster = FakeCluster::new();
        let mut expected = Vec::new();
        let mut watches: Vec<(Watching, Revision, Received)> = Vec::new();
        for _ in 0..200 {
            match rng.random_range(0..10) {
                0..4 => {
                    let key = format!("{}{}", ["a", "b"][rng.random_range(0..2)], rng.random_range(0..5));
                    let size = [1, 100 << 10, 600 << 10][rng.random_range(0..3)];
                    expected.push((cluster.put(&key, vec![0; size]), key));
                }
                4 => {
                    cluster.install(&["a-installed"]);
                    expected.push((cluster.replica.revision(), "a-installed".to_owned()));
                }
                5 if watches.len() < 4 => {
                    let newest = cluster.replica.revision();
                    let from = rng.random_range(1..newest + 3);
                    watches.push((cluster.watch(prefix("a"), Begin::At(from)), from, Received::default()));
                }
                _ if !watches.is_empty() => {
                    let turn = rng.random_range(0..watches.len());
                    let (watching, _, received) = &mut watches[turn];
                    received.take(watching);
                    let delivered = received.events.last().map_or(0, |last| last.0);
                    let done = watching.progress().unwrap_or(0);
                    let between = |event: &&(Revision, String)| {
                        event.0 > delivered && event.0 <= done && event.1.starts_with('a') && event.0 >= watches[turn].1
                    };
                    assert_eq!(expected.iter().find(between), None, "seed {seed}: progress ahead of events");
                }
                _ => {}
            }
        }
        for (watching, from, received) in &mut watches {
            while received.take(watching) {}
            let own: Vec<_> =
                expected.iter().filter(|(revision, key)| revision >= from && key.starts_with('a')).cloned().collect();
            assert_eq!(received.events, own, "seed {seed}");
        }
    }
}

#[tokio::test]
async fn a_signal_raised_between_two_waits_is_not_lost() {
    let signals = Signals::default();
    let mut signal = signals.listen(bytes("name"));
    let mut other = signals.listen(bytes("other"));
    assert!(signal.raised().now_or_never().is_none());
    signals.raise(b"name");
    signals.raise(b"name");
    assert!(signal.raised().now_or_never().is_some());
    assert!(signal.raised().now_or_never().is_none());
    assert!(other.raised().now_or_never().is_none());
    signals.raise_all();
    assert!(other.raised().now_or_never().is_some());
    drop((signal, other));
    assert!(signals.is_empty());
}

#[tokio::test]
async fn the_mailbox_names_each_ready_watch_once_in_turn() {
    let mailbox = Mailbox::default();
    assert!(mailbox.wait().now_or_never().is_none());
    for number in [1, 2, 1] {
        mailbox.ready(number);
    }
    mailbox.wait().await;
    assert_eq!([mailbox.take(), mailbox.take(), mailbox.take()], [Some(1), Some(2), None]);
    assert!(mailbox.wait().now_or_never().is_none());
}

#[test]
fn the_state_and_the_replica_count_revisions_alike() {
    let cluster = FakeCluster::new();
    cluster.put("a", "x");
    assert_eq!(cluster.replica.read(&Stats).unwrap().revision, cluster.replica.revision());
}

#[tokio::test]
async fn a_compacted_revision_is_not_shown_without_the_deletions_that_a_snapshot_has_lost() {
    let (cluster, service) = crate::fake::service_at(2);
    cluster.apply([txn([put("gone", "v")])]);
    cluster.apply([txn([Op::Delete(Delete::new(prefix("gone"))), put("new", "v")])]);
    let revision = cluster.fake.replica.revision();
    cluster.apply([Command::Compact { revision }]);
    let all = filter(prefix(""));
    assert_eq!(service.remains(revision, &all).await.unwrap().len(), 2);

    let (index, state) = cluster.fake.replica.state();
    cluster.fake.replica.install(index, state);
    assert_eq!(service.remains(revision, &all).await, None);
    assert_eq!(service.remains(revision, &Filter { no_delete: true, ..all }).await.unwrap().len(), 1);
}

#[tokio::test]
async fn a_compacted_revision_is_shown_without_waiting_for_later_writes() {
    let (cluster, service) = crate::fake::service_at(2);
    cluster.apply([txn([put("new", "v")])]);
    let revision = cluster.fake.replica.revision();
    cluster.apply([Command::Compact { revision }]);
    let unapplied = TxnReply { succeeded: true, revision: revision + 5, results: Vec::new() };
    cluster.proposer.inner.acknowledged.note(&[Ok(Reply::Txn(unapplied))]);
    let key = Filter { no_delete: true, ..filter(Span::Key("new".into())) };
    let shown = service.remains(revision, &key).now_or_never().expect("a wait holds up the stream's other watches");
    assert_eq!(shown.unwrap().len(), 1);
}
