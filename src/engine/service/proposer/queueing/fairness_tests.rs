//! Tests the order in which different users' writes leave a lane.

use std::time::Duration;

use ringfence_core::{Op, Put};
use tokio::sync::oneshot;

use super::{
    lanes::{Kind, Lanes},
    queue::{ENTRY_REQUESTS_MAX, Queue},
};
use crate::{
    fake::txn,
    proposer::group::{Group, Origin, Size},
};

fn group(name: &str, requests: usize, value: &str) -> Group {
    let request = txn([Op::Put(Put::new("key", value.to_owned()))]).into();
    let origin = if name.is_empty() { Origin::Members } else { Origin::Principal(name.to_owned()) };
    Group::new(vec![request; requests], origin, Duration::from_secs(5), oneshot::channel().0)
}

/// Each group's user and number of requests.
fn named(groups: &[Group]) -> Vec<(&'static str, usize)> {
    let name = |group: &Group| match &group.origin {
        Origin::Principal(name) if name == "alice" => "alice",
        Origin::Principal(_) => "bob",
        Origin::Members => "members",
    };
    groups.iter().map(|group| (name(group), group.requests.len())).collect()
}

#[tokio::test]
async fn one_users_write_overtakes_thousands_of_another_users() {
    let lanes = Lanes::default();
    let queue = lanes.of(Kind::Data);
    let refused: usize = (0..20_000).map(|_| queue.push(group("alice", 1, "v")).len()).sum();
    assert_eq!(refused, 20_000 - Kind::Data.budget().requests);
    // The queue is full, so the user with the most queued writes loses its newest one.
    assert_eq!(named(&queue.push(group("bob", 1, "v"))), [("alice", 1)]);
    let first = queue.gather();
    assert_eq!((first.len(), named(&first)[1]), (ENTRY_REQUESTS_MAX, ("bob", 1)));
    // A write that wasn't applied goes back to the front of the queue, so it is in the next batch
    // again.
    queue.put_back(first);
    assert_eq!(named(&queue.gather()).iter().filter(|(name, _)| *name == "bob").count(), 1);
}

#[tokio::test]
async fn a_full_lane_is_shared_and_stays_within_its_budget() {
    let queue = Queue::new(Size { requests: 12, bytes: 1 << 20, keys: 0 });
    for _ in 0..12 {
        assert!(queue.push(group("alice", 1, "v")).is_empty());
    }
    for _ in 0..6 {
        assert_eq!(named(&queue.push(group("bob", 1, "v"))), [("alice", 1)]);
    }
    for name in ["alice", "bob"] {
        assert_eq!(named(&queue.push(group(name, 1, "v"))), [(name, 1)], "each has half");
    }
    // Forwarded groups are always accepted: there are few of them, and the members that forwarded
    // them already count them as in flight.
    assert!(queue.push(group("", 3, "v")).is_empty());
    assert_eq!(queue.gather().len(), 13);
    assert!(queue.is_empty());
}

#[tokio::test]
async fn entries_are_filled_even_if_one_users_next_group_does_not_fit() {
    let queue = Queue::new(Size { requests: 10_000, bytes: 1 << 20, keys: 0 });
    for _ in 0..2 {
        assert!(queue.push(group("", ENTRY_REQUESTS_MAX, "v")).is_empty());
    }
    for _ in 0..ENTRY_REQUESTS_MAX + 1 {
        assert!(queue.push(group("alice", 1, "v")).is_empty());
    }
    let mut entries = Vec::new();
    while !queue.is_empty() {
        let groups = queue.gather();
        entries.push((named(&groups)[0].0, groups.iter().map(|group| group.requests.len()).sum::<usize>()));
    }
    let full = ENTRY_REQUESTS_MAX;
    assert_eq!(entries, [("members", full), ("alice", full), ("members", full), ("alice", 1)]);
}

#[tokio::test]
async fn each_users_writes_keep_their_order() {
    let queue = Queue::new(Size { requests: 10_000, bytes: 1 << 20, keys: 0 });
    for value in ["1", "22", "333"] {
        for name in ["alice", "bob"] {
            assert!(queue.push(group(name, 1, value)).is_empty());
        }
    }
    let groups = queue.gather();
    assert_eq!(named(&groups), [("alice", 1), ("bob", 1)].repeat(3));
    assert!(groups.is_sorted_by_key(|group| group.bytes));
    queue.put_back(groups);
    assert!(
        queue.take_where(|group| group.origin == Origin::Principal("bob".to_owned())).is_sorted_by_key(|g| g.bytes)
    );
    assert_eq!(named(&queue.gather()), [("alice", 1); 3]);
}

#[tokio::test(start_paused = true)]
async fn batches_that_fail_one_after_another_keep_their_order() {
    let queue = Queue::new(Size { requests: 100, bytes: 1 << 20, keys: 0 });
    for requests in 1..=3 {
        queue.put_back(vec![group("alice", requests, "v")]);
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    assert_eq!(named(&queue.gather()), [("alice", 1), ("alice", 2), ("alice", 3)]);
}
