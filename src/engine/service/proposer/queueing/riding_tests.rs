//! Tests of claims that wait for another write's entry, on a paused clock.

use std::time::Duration;

use ringfence_core::{
    Claim, Command, SessionId,
    levels::LEVEL_NEWEST,
    tree::{Acl, Action, Lifetime, Tree, TreeOp},
};
use tokio::time::{Instant, sleep};

use super::riding::{RIDE_WAIT_MAX, may_ride};
use crate::fake::*;

const MS: Duration = Duration::from_millis(1);

fn claim(name: &'static str, session: u64) -> Command {
    Command::Claim(Claim::new(name, SessionId(session)))
}

/// The queue `long` has 16 waiters, and `short` has 15.
fn with_queues() -> FakeCluster {
    let cluster = fake_cluster(ME, PLENTY);
    cluster.apply((1..=30).map(|id| open(id, 60_000)));
    cluster.apply((1..=17).map(|id| claim("long", id)).chain((1..=16).map(|id| claim("short", id))));
    cluster
}

async fn time_of(cluster: &FakeCluster, command: Command) -> Duration {
    let began = Instant::now();
    cluster.propose(command).await.unwrap().ok();
    began.elapsed()
}

#[tokio::test(start_paused = true)]
async fn claims_behind_a_long_queue_leave_with_the_next_write_and_in_order() {
    let cluster = with_queues();
    cluster.done(claim("other", 1)).await;
    for session in [20, 21] {
        cluster.spawn(claim("long", session));
        sleep(MS).await;
    }
    assert_eq!(time_of(&cluster, claim("other", 2)).await, Duration::ZERO);
    let last = cluster.fake.entries.lock().last().unwrap().requests.clone();
    assert_eq!(last, entry(0, [claim("long", 20), claim("long", 21), claim("other", 2)]).requests);
}

#[tokio::test(start_paused = true)]
async fn only_such_a_claim_waits_and_only_just_after_another_write() {
    let cluster = with_queues();
    let only_if_free = Command::Claim(Claim { only_if_free: true, ..Claim::new("long", SessionId(20)) });
    assert_eq!(time_of(&cluster, claim("long", 21)).await, Duration::ZERO, "the lane is idle");
    assert_eq!(time_of(&cluster, only_if_free).await, Duration::ZERO);
    assert_eq!(time_of(&cluster, claim("short", 20)).await, Duration::ZERO);
    assert_eq!(time_of(&cluster, claim("long", 22)).await, RIDE_WAIT_MAX);
    assert_eq!(time_of(&cluster, claim("long", 23)).await, Duration::ZERO, "no write came for the last one");
}

#[tokio::test(start_paused = true)]
async fn a_zookeeper_session_that_may_hold_the_lock_does_not_wait() {
    let cluster = fake_cluster(ME, PLENTY);
    let tree = |session, path: &'static str, action| {
        let ops = vec![TreeOp { path: path.into(), action }];
        Command::Tree(Tree { session: Some(SessionId(session)), ids: Vec::new(), ops })
    };
    let join = |session| {
        let create =
            Action::Create { data: None, acl: Acl::default(), lifetime: Lifetime::Ephemeral, sequential: true };
        tree(session, "/lock-", create)
    };
    cluster.apply([Command::RaiseLevel { level: LEVEL_NEWEST }, open(1, 60_000), open(2, 60_000)]);
    cluster.apply([tree(1, "/", Action::Found)]);
    let rides = |session| may_ride(&[join(session).into()], &cluster.fake.replica);
    assert!(!rides(2), "the queue is short");
    cluster.apply((0..17).map(|_| join(1)));
    assert!(rides(2));
    assert!(!rides(1));
}
