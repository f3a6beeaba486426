//! The cost of requests, and how a lane sends costly ones.

use ringfence_core::{
    Command, Compare, Delete, Op, Put, Relation, SessionId, Span, Target, Txn,
    query::{Range, Select, Sort},
};
use tokio::time::{Duration, sleep};

use super::{
    cost::{KEYS_MAX, keys_visited},
    pending_keys::PendingKeys,
};
use crate::fake::*;

const MANY: usize = 4200;

fn put_many() -> impl Iterator<Item = Command> {
    (0..MANY).map(|number| put(&format!("many/{}/{number}", number % 3)))
}

fn range(prefix: &'static str) -> Range {
    Range::new(Select::Span(Span::Prefix(prefix.into())))
}

/// With the prefix `many/`, this costs over half of an entry.
fn read_four_times(prefix: &'static str) -> Vec<Op> {
    vec![Op::Range(range(prefix)); 4]
}

/// Puts `written` if `compared` is absent, and else runs a costly read.
fn put_or_read(compared: &'static str, written: &'static str) -> Command {
    Command::Txn(Txn {
        compare: vec![Compare::new(compared.into(), Relation::Equal, Target::Version(0))],
        then: vec![Op::Put(Put::new(written, "value"))],
        otherwise: read_four_times("many/"),
    })
}

#[tokio::test(start_paused = true)]
async fn a_request_costs_what_it_visits() {
    let cluster = fake_cluster(ME, 0);
    cluster.apply(put_many().chain([put("present")]));
    let cost = |command: Command| keys_visited(&[command.into()], &cluster.fake.replica, &PendingKeys::default());
    let read = |range| cost(txn([Op::Range(range)]));
    assert_eq!(cost(txn([Op::Delete(Delete::new(Span::Prefix("many/".into())))])), MANY);
    assert_eq!(read(range("many/")), MANY);
    assert_eq!(read(Range { limit: 1, sort: Sort::ModRevision, ..range("many/") }), MANY);
    assert_eq!(read(Range { limit: 200, ..range("many/") }), 200 + 4000 / 8);
    assert_eq!(read(Range { count_only: true, ..range("many/") }), MANY / 8);
    assert_eq!(read(Range::new(Select::Children("many".into()))), 3);
    assert_eq!(read(Range::new(Select::Children("many/1".into()))), MANY / 3);
    assert_eq!(cost(put_or_read("absent", "counter")), 0);
    assert_eq!(cost(put_or_read("present", "counter")), 4 * MANY);
    assert_eq!(cost(txn(vec![Op::Range(range("many/")); 20])), KEYS_MAX);
}

#[tokio::test(start_paused = true)]
async fn transactions_share_an_entry_unless_a_write_ahead_may_send_them_to_a_costly_branch() {
    // The first rival is cheap, and shares its entry with one costly rival.
    for (compared, first_entry) in [("paused", 20), ("counter", 2)] {
        let cluster = fake_cluster(ME, 0);
        cluster.apply(put_many());
        let before = cluster.fake.batches().len();
        let burst: Vec<_> = (0..20).map(|_| cluster.spawn(put_or_read(compared, "counter"))).collect();
        settle().await;
        cluster.fake.proposal_permits.add_permits(20);
        for answer in burst {
            answer.await.unwrap().unwrap().unwrap();
        }
        assert_eq!(cluster.fake.batches()[before], first_entry, "{compared}");
    }
}

#[test]
fn a_key_is_pending_until_its_last_write_is_answered() {
    let (pending, key) = (PendingKeys::default(), Span::Key("key".into()));
    let first = pending.add(&[put("key").into()]);
    let second = pending.add(&[put("key").into()]);
    drop(first);
    assert!(pending.may_change(&key) && !pending.may_change(&Span::Key("other".into())));
    drop(second);
    assert!(!pending.may_change(&key));
    let _deletion = pending.add(&[txn([Op::Delete(Delete::new(Span::Prefix("k".into())))]).into()]);
    assert!(pending.may_change(&key));
}

#[tokio::test(start_paused = true)]
async fn a_lane_rests_between_slow_requests_only_if_they_are_costly() {
    const REST_MAX: Duration = Duration::from_millis(100);
    for (prefix, before_the_rest_ends) in [("many/", 1), ("few/", 2)] {
        let cluster = fake_cluster(ME, 0);
        cluster.apply(put_many());
        let before = cluster.fake.batches().len();
        let request = txn(read_four_times(prefix));
        let first = cluster.spawn(request.clone());
        sleep(4 * REST_MAX).await;
        cluster.fake.proposal_permits.add_permits(2);
        first.await.unwrap().unwrap().unwrap();

        let _second = cluster.spawn(request);
        sleep(REST_MAX / 2).await;
        assert_eq!(cluster.fake.batches().len() - before, before_the_rest_ends, "{prefix}");
        sleep(REST_MAX).await;
        assert_eq!(cluster.fake.batches().len() - before, 2, "{prefix}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_renewal_finds_one_costly_request_ahead_of_it() {
    for leadership in [ME, OTHER] {
        let cluster = fake_cluster(leadership, 0);
        cluster.fake.mute.lock().push(2);
        cluster.apply(put_many().chain([open(1, 60_000)]));
        let _burst: Vec<_> = (0..20).map(|_| cluster.spawn(txn(read_four_times("many/")))).collect();
        settle().await;
        let renewal = cluster.spawn(Command::RenewSessions { ids: vec![SessionId(1)] });
        settle().await;
        if leadership.is_me {
            let before = cluster.fake.batches().len();
            cluster.fake.proposal_permits.add_permits(2);
            renewal.await.unwrap().unwrap().unwrap();
            assert_eq!(cluster.fake.batches()[before..], [1, 1]);
        } else {
            assert_eq!(*cluster.fake.forwarded.lock(), [(2, 1); 2]);
        }
    }
}
