//! Tests who gets a share of a budget, and who loses one.

use std::{
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures::{future::join_all, poll};
use tokio::time::{sleep, timeout};

use super::budget::{Budget, JAM_TIMEOUT, Recipient, STALL_TIMEOUT, Share};

const SECOND: Duration = Duration::from_secs(1);

async fn connection() -> Recipient {
    tokio::spawn(async { Recipient::current() }).await.unwrap()
}

/// A message that waits for its client.
struct Message {
    share: Share,
    is_aborted: Arc<AtomicBool>,
}

impl Message {
    fn to(recipient: Recipient, budget: &Budget, amount: usize) -> Self {
        let share = budget.try_take(recipient, amount).unwrap();
        let is_aborted = Arc::new(AtomicBool::new(false));
        let flag = is_aborted.clone();
        assert!(share.send(Box::new(move || flag.store(true, Ordering::Relaxed))));
        Self { share, is_aborted }
    }

    fn is_aborted(&self) -> bool {
        self.is_aborted.load(Ordering::Relaxed)
    }

    async fn read(&self, pieces: usize, gap: Duration) {
        for _ in 0..pieces {
            sleep(gap).await;
            self.share.moved();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_connection_that_has_its_part_delays_only_itself() {
    let budget = Budget::new(100);
    let greedy = connection().await;
    let [read, unread] = [10, 15].map(|amount| Message::to(greedy, &budget, amount));
    let mut more = pin!(budget.take(greedy, 1));
    assert!(poll!(&mut more).is_pending());
    assert!(budget.try_take(connection().await, 75).is_some());
    read.read(10, STALL_TIMEOUT - SECOND).await;
    assert!(poll!(&mut more).is_pending() && !unread.is_aborted(), "the connection moves");
    timeout(STALL_TIMEOUT + SECOND, more).await.unwrap();
    assert!(unread.is_aborted());
}

#[tokio::test(start_paused = true)]
async fn only_pressure_aborts_and_only_the_longest_stalled() {
    let budget = Budget::new(100);
    let later = Message::to(connection().await, &budget, 50);
    let longest = Message::to(connection().await, &budget, 50);
    later.read(1, SECOND).await;
    sleep(100 * STALL_TIMEOUT).await;
    assert!(!longest.is_aborted());
    timeout(SECOND, budget.take(connection().await, 50)).await.unwrap();
    assert!(longest.is_aborted() && !later.is_aborted());
}

#[tokio::test(start_paused = true)]
async fn a_reader_on_a_congested_link_may_stand_still_while_others_move() {
    let budget = Budget::new(100);
    let lucky = Message::to(connection().await, &budget, 20);
    let unlucky = Message::to(connection().await, &budget, 80);
    let mut waiting = pin!(budget.take(connection().await, 50));
    assert!(poll!(&mut waiting).is_pending());
    tokio::join!(lucky.read(100, SECOND), unlucky.read(3, STALL_TIMEOUT - SECOND));
    assert!(!lucky.is_aborted() && !unlucky.is_aborted());
}

#[tokio::test(start_paused = true)]
async fn a_slow_reader_outlasts_frozen_ones() {
    let budget = Budget::new(100);
    let slow = Message::to(connection().await, &budget, 1);
    let frozen = Message::to(connection().await, &budget, 99);
    let mut waiting = pin!(budget.take(connection().await, 100));
    assert!(poll!(&mut waiting).is_pending());
    slow.read(2, JAM_TIMEOUT - SECOND).await;
    assert!(frozen.is_aborted());
    slow.read(10, 2 * JAM_TIMEOUT).await;
    assert!(!slow.is_aborted());
}

#[tokio::test(start_paused = true)]
async fn a_newcomer_passes_a_crowd_of_waiters_that_nobody_polls() {
    let budget = Budget::new(100);
    let mut crowd = Vec::new();
    for recipient in join_all((0..1000).map(|_| connection())).await {
        let mut waiting = Box::pin(tokio::task::unconstrained(budget.take(recipient, 10)));
        crowd.push((poll!(&mut waiting), waiting));
    }
    for _ in 0..3 {
        assert!(timeout(3 * JAM_TIMEOUT, budget.take(connection().await, 10)).await.unwrap().build());
    }
    let reader = connection().await;
    assert!(budget.take(reader, 10).await.send(Box::new(|| ())));
    assert!(budget.try_take(connection().await, 10).is_none());
    assert!(budget.try_take(reader, 10).is_some(), "it has shown that it reads");
}

#[tokio::test(start_paused = true)]
async fn a_message_that_is_still_being_built_keeps_its_share() {
    let budget = Budget::new(100);
    let share = budget.try_take(connection().await, usize::MAX).unwrap();
    assert!(share.build());
    assert!(timeout(10 * STALL_TIMEOUT, budget.take(connection().await, 1)).await.is_err());
    drop(share);
    assert!(budget.try_take(connection().await, 100).is_some(), "the cancelled wait holds nothing");
}

#[tokio::test(start_paused = true)]
async fn a_frozen_connection_does_not_take_the_memory_that_it_has_lost() {
    let budget = Budget::new(100);
    let frozen = connection().await;
    let _unread = [10, 10].map(|amount| Message::to(frozen, &budget, amount));
    let _rest = Message::to(connection().await, &budget, 80);
    drop(budget.take(connection().await, 10).await);
    assert!(budget.try_take(frozen, 10).is_none());
    assert!(budget.try_take(connection().await, 10).is_some());
}
