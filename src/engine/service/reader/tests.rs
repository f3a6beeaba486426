//! Tests what reads and new watches wait for, and paged lists.

use bytes::Bytes;
use futures::{FutureExt, StreamExt, stream};
use ringfence_core::{
    Command, Delete, Op, Put, Refusal, Reply, SessionId, Span, TxnReply,
    limits::KEY_BYTES_MAX,
    query::{Filter, Range, Select, Sort, WholeRange},
};

use super::ReadError;
use crate::{
    Freshness, ServiceError,
    fake::{FakeCluster, service_at, txn},
    streams::{ListEnd, Pages, prepared},
};

/// Puts these keys, with values of this size.
fn put(cluster: &FakeCluster, keys: &[&'static [u8]], bytes: usize) {
    keys.iter().for_each(|key| drop(cluster.apply([txn([Op::Put(Put::new(*key, vec![0; bytes]))])])));
}

fn all() -> Range {
    Range { limit: usize::MAX, whole: true, ..Range::new(Select::Span(Span::Prefix(Bytes::new()))) }
}

#[tokio::test]
async fn an_answer_waits_for_budget_and_then_reads_the_newest_state() {
    let (cluster, service) = service_at(2);
    put(&cluster, &[b"a", b"b", b"c", b"d", b"e"], 1_500_000);
    let held = cluster.reader.long().hold(usize::MAX).unwrap();
    let mut waiting = service.read_in_turn(WholeRange(all()), Freshness::Linearizable);
    tokio::select! {
        biased;
        _ = &mut waiting => panic!("the budget had no capacity"),
        () = tokio::time::sleep(std::time::Duration::from_millis(20)) => {}
    }
    // Smaller answers aren't blocked while the large one waits.
    let small = Range::new(Select::Span(Span::Key("a".into())));
    assert!(service.read_in_turn(small, Freshness::Linearizable).await.unwrap().held.is_some());
    put(&cluster, &[b"f"], 1);
    drop(held);
    let counted = waiting.await.unwrap();
    assert_eq!((counted.answer.keys.len(), counted.held.is_some()), (6, true));
    assert_eq!(counted.header.revision, cluster.fake.replica.revision());
}

#[tokio::test]
async fn a_stopping_server_ends_the_wait_for_budget() {
    let (cluster, service) = service_at(2);
    put(&cluster, &[b"a", b"b", b"c", b"d", b"e"], 1_500_000);
    let _held = cluster.reader.long().hold(usize::MAX).unwrap();
    let waiting = service.read_in_turn(WholeRange(all()), Freshness::AtLeast(0));
    cluster.stopping.stop();
    assert_eq!(waiting.await.err(), Some(ServiceError::Read(ReadError::Stopping)));
}

#[tokio::test]
async fn a_stopping_server_does_not_answer_without_a_write_that_it_acknowledged() {
    let (cluster, service) = service_at(2);
    let reply = TxnReply { succeeded: true, revision: cluster.fake.replica.revision() + 1, results: Vec::new() };
    cluster.proposer.inner.acknowledged.note(&[Ok(Reply::Txn(reply))]);
    cluster.stopping.stop();
    assert_eq!(service.read(&all(), Freshness::AtLeast(0)).await.err(), Some(ReadError::Stopping.into()));
    assert_eq!(cluster.reader.own_writes_published().await, Err(ReadError::Stopping));
}

/// Reads all pages. Returns all keys, the number of pages, and the list's totals.
async fn read_all(mut pages: Pages) -> (Vec<Bytes>, usize, ListEnd) {
    let (mut keys, mut count) = (Vec::new(), 0);
    loop {
        let part = pages.next().await.unwrap();
        keys.extend(part.keys.into_iter().map(|version| version.key));
        count += 1;
        if let Some(end) = part.end {
            return (keys, count, end);
        }
    }
}

#[tokio::test]
async fn pages_return_the_same_as_a_single_answer() {
    let (cluster, service) = service_at(2);
    let longest: &'static [u8] = Box::leak(vec![b'b'; KEY_BYTES_MAX].into_boxed_slice());
    put(&cluster, &[b"a", b"a/1", longest, b"c", b"\xff", b"\xff\xff"], 700_000);
    let between = Span::Between { start: "a/".into(), end: "d".into() };
    let spans = [Span::Prefix(Bytes::new()), Span::Prefix("a".into()), Span::From("b".into()), between];
    let changed = Filter { mod_revision: (3, 6), ..Filter::default() };
    for span in spans.into_iter().chain([Span::Key("c".into()), Span::Key("none".into())]) {
        for (descending, count_only) in [(false, false), (false, true), (true, false), (true, true)] {
            for (limit, filter) in
                [1, 2, usize::MAX].into_iter().flat_map(|it| [(it, Filter::default()), (it, changed)])
            {
                let range =
                    Range { select: Select::Span(span.clone()), descending, limit, filter, count_only, ..all() };
                let whole = service.look(&WholeRange(range.clone())).unwrap().0;
                let pages = Pages::open(&service, range.clone(), Freshness::Linearizable).await.unwrap();
                let keys: Vec<_> = whole.keys.into_iter().map(|version| version.key).collect();
                let (count, end) = (keys.len().max(1), ListEnd { more: whole.more, count: whole.count });
                assert_eq!(read_all(pages).await, (keys, count, end), "{range:?}");
            }
        }
    }
}

#[tokio::test]
async fn all_pages_come_from_one_revision() {
    let (cluster, service) = service_at(2);
    put(&cluster, &[b"a", b"b", b"c"], 700_000);
    let revision = cluster.fake.replica.revision();
    let mut pages = Pages::open(&service, all(), Freshness::Linearizable).await.unwrap();
    assert_eq!(pages.next().await.unwrap().keys[0].key, "a");
    cluster.apply([txn([Op::Delete(Delete::new(Span::Prefix(Bytes::new())))])]);
    put(&cluster, &[b"bb"], 1);
    cluster.apply([Command::Compact { revision: revision + 2 }]);
    assert_eq!(pages.header.revision, revision);
    let (keys, _, end) = read_all(pages).await;
    assert_eq!((keys, end), (vec!["b".into(), "c".into()], ListEnd { more: false, count: 3 }));
    let sorted = Range { sort: Sort::Value, ..all() };
    let refused = Pages::open(&service, sorted, Freshness::Linearizable).await.err();
    assert!(matches!(refused, Some(ServiceError::Refused(Refusal::InvalidArgument(_)))));
}

#[tokio::test]
async fn a_member_knows_its_own_revision_at_once_unless_a_reply_hides_it() {
    let (cluster, service) = service_at(2);
    let acknowledged = &cluster.proposer.inner.acknowledged;
    let revision = cluster.fake.replica.revision() + 5;
    let written = Reply::Txn(TxnReply { succeeded: true, revision, results: Vec::new() });
    acknowledged.note(&[Ok(written), Ok(Reply::SessionOpened { id: SessionId(1), ttl_ms: 1000 })]);
    assert_eq!(service.own_revision().now_or_never(), Some(Ok(revision)));
    acknowledged.note(&[Ok(Reply::SessionClosed { deleted: 1 })]);
    assert_eq!(service.own_revision().now_or_never(), None);
}

#[tokio::test(start_paused = true)]
async fn requests_that_arrive_together_share_a_wait_that_can_be_interrupted() {
    let mut requests = prepared(stream::iter(["a", "b", "c"]).boxed(), |group| {
        let together = group.len();
        tokio::time::sleep(super::PATIENCE).map(move |()| together)
    });
    assert_eq!(requests.next().now_or_never(), None);
    assert_eq!(requests.collect::<Vec<_>>().await, [("a", 3), ("b", 3), ("c", 3)]);
}
