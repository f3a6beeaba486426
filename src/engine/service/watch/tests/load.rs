//! Many watches that resume at once, and many that aren't read.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use tokio::time::{sleep, timeout};

use super::*;
use crate::{
    fake::service_at,
    streams::{Turns, Update},
    watch::{Delivery, Wording, hub::SWEEP_BYTES, outbox::BUDGET_BYTES},
};

const MIB: usize = 1 << 20;

impl FakeCluster {
    /// Writes `keys` keys below `prefix`, a hundred in each revision.
    fn fill(&self, prefix: &str, keys: usize) {
        for first in (0..keys).step_by(100) {
            self.txn((first..first + 100).map(|number| put(&format!("{prefix}{number}"), "x")).collect());
        }
    }
}

/// Drains a watch, and counts its steps.
fn steps_and_events(watching: &mut Watching) -> (usize, Vec<(Revision, String)>) {
    let (mut steps, mut received) = (1, Received::default());
    while received.take(watching) {
        steps += 1;
    }
    (steps, received.events)
}

#[test]
fn a_watch_on_a_quiet_key_resumes_in_one_step() {
    let cluster = FakeCluster::new();
    let from = cluster.put("quiet/1", "x") + 1;
    cluster.fill("busy/", 20_000);
    for span in [Span::Key(bytes("quiet/1")), prefix("quiet/")] {
        let mut watching = cluster.watch(span, Begin::At(from));
        assert_eq!(steps_and_events(&mut watching), (1, Vec::new()));
        assert_eq!(watching.progress(), Some(cluster.replica.revision()));
    }
}

#[test]
fn watches_on_many_quiet_keys_share_one_search() {
    let cluster = FakeCluster::new();
    cluster.fill("quiet/", 5000);
    let first = cluster.replica.revision() + 1;
    cluster.fill("busy/", 6000);
    let mut expected = vec![(cluster.put("quiet/7", "y"), "quiet/7".to_owned())];
    cluster.fill("busy/", 6000);
    // Each watch comes from an earlier revision than the one before it, and the history grows.
    for from in (first..first + 5).rev() {
        let (steps, events) = steps_and_events(&mut cluster.watch(prefix("quiet/"), Begin::At(from)));
        assert_eq!((steps, &events), (2, &expected));
        expected.push((cluster.put("quiet/8", "y"), "quiet/8".to_owned()));
    }
    assert_eq!(cluster.hub.catch_up.searches_started(), 1);
}

#[test]
fn a_shared_search_serves_a_watch_with_many_events_across_a_compaction() {
    let cluster = FakeCluster::new();
    cluster.fill("quiet/", 5000);
    let first = cluster.replica.revision() + 1;
    cluster.fill("busy/", 5000);
    let mut expected: Vec<_> = (0..3000).map(|_| (cluster.put("quiet/1", "y"), "quiet/1".to_owned())).collect();
    assert_eq!(Received::drain(&mut cluster.watch(prefix("quiet/"), Begin::At(first))).events, expected);
    let compacted = cluster.put("busy/0", "y");
    cluster.compact(compacted);
    cluster.fill("busy/", 5000);
    expected = vec![(cluster.put("quiet/2", "y"), "quiet/2".to_owned())];
    let late = Received::drain(&mut cluster.watch(prefix("quiet/"), Begin::At(first)));
    assert_eq!((late.end, late.events), (Some(End::Compacted { compacted }), Vec::new()));
    assert_eq!(Received::drain(&mut cluster.watch(prefix("quiet/"), Begin::At(compacted + 1))).events, expected);
}

#[test]
fn a_watch_gets_only_its_own_events_of_a_large_revision() {
    let cluster = FakeCluster::new();
    cluster.fill("a/", 1000);
    let next = cluster.replica.revision() + 1;
    let spans = || [(Span::Key(bytes("a/1")), 1), (prefix("a/99"), 11)];
    let live = spans().map(|(span, events)| (cluster.watch(span, Begin::Next), events));
    cluster.txn(vec![Op::Delete(Delete::new(prefix("a/")))]);
    let resumed = spans().map(|(span, events)| (cluster.watch(span, Begin::At(next)), events));
    for (mut watching, events) in live.into_iter().chain(resumed) {
        let Step::Events(changes) = step(&mut watching) else { panic!("no events") };
        assert_eq!(changes.iter().map(|change| change.events.len()).collect::<Vec<_>>(), [events]);
    }
}

#[test]
fn the_buffers_of_unread_watches_are_bounded_together() {
    let cluster = FakeCluster::new();
    let value = Bytes::from(vec![7; MIB / 2]);
    let keys: Vec<_> = (0..6 * SWEEP_BYTES / MIB).map(|number| format!("a/{number}")).collect();
    let mut unread: Vec<_> = keys.iter().map(|key| cluster.watch(Span::Key(bytes(key)), Begin::Next)).collect();
    let mut reader = cluster.watch(prefix("a/"), Begin::Next);
    let mut revisions = Vec::new();
    for key in &keys {
        revisions.push(cluster.put(key, value.clone()));
        assert!(reader.feed.position().live);
        assert_eq!(Received::drain(&mut reader).events.len(), 1);
    }
    assert!(unread.iter().map(|watching| watching.feed.position().bytes).sum::<usize>() <= 2 * SWEEP_BYTES);
    for ((watching, key), revision) in unread.iter_mut().zip(&keys).zip(revisions) {
        assert_eq!(Received::drain(watching).events, received(&[(revision, key)]));
    }
}

/// A stream whose outbox holds a message, and a flag that is set when the stream is aborted.
async fn holding(cluster: &FakeCluster, bytes: usize) -> (Outbox, Arc<AtomicBool>) {
    // Another task stands for another connection.
    let hub = cluster.hub.clone();
    let outbox = tokio::spawn(async move { hub.outbox() }).await.unwrap();
    let is_aborted = Arc::new(AtomicBool::new(false));
    let flag = is_aborted.clone();
    outbox.on_stall(move || flag.store(true, Ordering::Relaxed));
    assert!(outbox.try_fill(bytes, None));
    (outbox, is_aborted)
}

#[tokio::test(start_paused = true)]
async fn a_large_message_waits_for_memory_and_only_a_stalled_stream_is_aborted_for_it() {
    let cluster = FakeCluster::new();
    let (slow, slow_is_aborted) = holding(&cluster, BUDGET_BYTES / 2).await;
    let (stalled, stalled_is_aborted) = holding(&cluster, BUDGET_BYTES / 2).await;
    let (mut watching, outbox) = (cluster.watch(prefix(""), Begin::Next), cluster.hub.outbox());
    let (small, large) = (cluster.put("small", "x"), cluster.put("large", vec![7; MIB / 2]));
    let revisions = |step| match step {
        Step::Events(changes) => changes.iter().map(|change| change.revision).collect::<Vec<_>>(),
        other => panic!("{other:?}"),
    };
    assert_eq!(revisions(watching.step(&outbox).now_or_never().unwrap()), [small]);
    let moving = async |outboxes: &[&Outbox]| loop {
        outboxes.iter().for_each(|outbox| outbox.moved());
        sleep(Duration::from_millis(500)).await;
    };
    let both = [&slow, &stalled];
    tokio::select! {
        biased;
        () = moving(&both) => {}
        step = timeout(Duration::from_secs(60), watching.step(&outbox)) => assert!(step.is_err()),
    }
    assert_eq!(watching.next_revision(), small + 1);
    tokio::select! {
        biased;
        () = moving(&both[..1]) => {}
        step = watching.step(&outbox) => assert_eq!(revisions(step), [large]),
    }
    assert!(stalled_is_aborted.load(Ordering::Relaxed) && !slow_is_aborted.load(Ordering::Relaxed));
}

#[tokio::test]
async fn a_stream_that_ends_or_goes_on_returns_its_share() {
    let cluster = FakeCluster::new();
    let next = cluster.hub.outbox();
    let (ending, _) = holding(&cluster, usize::MAX).await;
    assert!(!next.try_fill(MIB, None));
    drop(ending);
    let (going_on, _) = holding(&cluster, usize::MAX).await;
    going_on.empty();
    assert!(next.try_fill(MIB, None));
}

#[tokio::test]
async fn watches_that_nobody_polls_keep_no_turn_at_the_history() {
    let cluster = FakeCluster::new();
    let revision = cluster.put("k", "v");
    let resume = async || cluster.watch(prefix(""), Begin::At(revision)).step(&cluster.hub.outbox()).await;
    let turns = cluster.hub.catch_up.take_all_turns();
    let mut stalled: Vec<_> = (0..10).map(|_| Box::pin(resume())).collect();
    assert!(stalled.iter_mut().all(|step| step.now_or_never().is_none()));
    drop(turns);
    assert!(matches!(timeout(Duration::from_secs(60), resume()).await, Ok(Step::Events(_))));
}

/// Words an event as the length of its value.
struct Lengths;

impl Wording for Lengths {
    const PART_BYTES: usize = MIB;
    const PREV_BYTES_MAX: usize = 0;
    const PREV_BYTES_IN_PARTS_MAX: usize = 0;
    type Event = usize;

    fn event(event: &ringfence_core::Event, _with_prev: bool) -> usize {
        event.value_bytes()
    }

    fn bytes(length: &usize) -> usize {
        *length
    }
}

#[tokio::test(start_paused = true)]
async fn a_small_event_passes_a_large_one_that_waits_on_the_same_stream() {
    let (cluster, service) = service_at(2);
    let other = service.outbox();
    assert!(other.try_fill(BUDGET_BYTES, None));
    let mut stream = Turns::<Lengths, ()>::new(service.clone(), service.outbox());
    for (number, key, length) in [(1, "large", MIB / 2), (2, "small", 1)] {
        stream.begin(number, filter(prefix(key)), Begin::Next, Delivery::InParts, ()).await.unwrap();
        cluster.apply([txn([put(key, vec![7; length])])]);
    }
    let next = async |stream: &mut Turns<Lengths, ()>| loop {
        stream.ready().await;
        if let Some((_, Update::Events(portion))) = stream.take().await {
            return portion.events;
        }
    };
    assert_eq!(next(&mut stream).await, [1]);
    assert_eq!(stream.all_sent(), None, "progress must not pass the large event");
    drop(other);
    assert_eq!(next(&mut stream).await, [MIB / 2]);
}
