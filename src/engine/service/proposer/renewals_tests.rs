//! Tests of renewal batching, on a paused clock.

use std::{
    sync::{Arc, Barrier},
    time::Duration,
};

use futures::future::join_all;
use ringfence_core::{Command, Entry, Outcome, SessionId, State};
use ringfence_replica::Observer;
use tokio::time::{Instant, sleep};

use super::{Urgency, renewals::PROMPT_GAP};
use crate::fake::*;

/// Returns a leader with this many sessions, which accepts `permits` proposals.
fn with_sessions(sessions: u64, permits: usize) -> FakeCluster {
    let cluster = fake_cluster(ME, permits);
    cluster.apply((1..=sessions).map(|id| open(id, 60_000)));
    cluster
}

/// Returns the renewed session ids of each entry that contains renewals.
fn renewed(cluster: &FakeCluster) -> Vec<Vec<u64>> {
    let entries = cluster.fake.entries.lock();
    let ids = |entry: &Entry| {
        let renewals = entry.requests.iter().filter_map(|request| match &request.command {
            Command::RenewSessions { ids } => Some(ids.iter().map(|id| id.0)),
            _ => None,
        });
        renewals.flatten().collect::<Vec<_>>()
    };
    entries.iter().map(ids).filter(|ids| !ids.is_empty()).collect()
}

#[tokio::test(start_paused = true)]
async fn a_lone_renewal_is_sent_at_once() {
    for sessions in [1, 10_000] {
        let cluster = with_sessions(sessions, PLENTY);
        for _ in 0..3 {
            let asked = Instant::now();
            assert_eq!(cluster.proposer.renew(vec![SessionId(1)], 0).await, Ok(Ok(vec![Some(60_000)])));
            assert_eq!(asked.elapsed(), Duration::ZERO);
            sleep(Duration::from_secs(1)).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn renewals_that_arrive_while_one_is_in_flight_share_the_next_entry() {
    let cluster = with_sessions(20, 0);
    let mut asked = Vec::new();
    for id in 1..=20 {
        let proposer = cluster.proposer.clone();
        asked.push(tokio::spawn(async move { proposer.renew(vec![SessionId(id)], 0).await }));
        settle().await;
    }
    cluster.fake.proposal_permits.add_permits(PLENTY);
    assert!(join_all(asked).await.into_iter().all(|renewed| renewed.unwrap().is_ok()));
    assert_eq!(renewed(&cluster), [vec![1], (2..=20).collect()]);
}

#[tokio::test(start_paused = true)]
async fn ten_thousand_sessions_make_two_entries_a_second() {
    let cluster = with_sessions(10_000, PLENTY);
    let mut asked = Vec::new();
    for id in 1..=10_000 {
        let proposer = cluster.proposer.clone();
        asked.push(tokio::spawn(async move { proposer.renew(vec![SessionId(id)], 0).await }));
        sleep(Duration::from_millis(1)).await;
    }
    assert!(join_all(asked).await.into_iter().all(|renewed| renewed.unwrap().is_ok()));
    let entries = renewed(&cluster).len();
    assert!(entries <= 21, "{entries} entries in ten seconds");
}

#[tokio::test(start_paused = true)]
async fn a_caller_that_renews_its_leases_in_turn_loses_none_beside_many_sessions() {
    let cluster = with_sessions(3000, PLENTY);
    cluster.apply((5001..=5030).map(|id| open(id, 10_000)));
    let began = Instant::now();
    for id in 5001..=5030 {
        let renewed = cluster.proposer.renew_with(vec![SessionId(id)], 0, Urgency::Prompt).await;
        assert_eq!(renewed, Ok(Ok(vec![Some(10_000)])), "session {id}");
    }
    assert_eq!(began.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_prompt_renewal_ends_the_window_that_another_has_opened() {
    // It arrives within the gap after the previous batch, or after that.
    for arrives in [PROMPT_GAP / 2, PROMPT_GAP * 2] {
        let cluster = with_sessions(2000, PLENTY);
        let began = Instant::now();
        assert!(cluster.proposer.renew(vec![SessionId(1)], 0).await.is_ok());
        let prompt = async {
            sleep(arrives).await;
            cluster.proposer.renew_with(vec![SessionId(3)], 0, Urgency::Prompt).await
        };
        let (background, prompt) = tokio::join!(cluster.proposer.renew(vec![SessionId(2)], 0), prompt);
        assert!(background.is_ok() && prompt.is_ok());
        assert_eq!(began.elapsed(), arrives);
        assert_eq!(renewed(&cluster), [vec![1], vec![2, 3]]);
    }
}

#[tokio::test(start_paused = true)]
async fn prompt_renewals_share_the_entry_after_an_unanswered_one() {
    let cluster = with_sessions(2000, 0);
    let mut asked = Vec::new();
    for id in 1..=10 {
        let proposer = cluster.proposer.clone();
        asked.push(tokio::spawn(async move { proposer.renew_with(vec![SessionId(id)], 0, Urgency::Prompt).await }));
        sleep(Duration::from_millis(1)).await;
    }
    cluster.fake.proposal_permits.add_permits(PLENTY);
    let answered = Instant::now();
    assert!(join_all(asked).await.into_iter().all(|renewed| renewed.unwrap().is_ok()));
    assert_eq!(answered.elapsed(), Duration::ZERO);
    assert_eq!(renewed(&cluster), [vec![1], (2..=10).collect()]);
}

#[tokio::test(start_paused = true)]
async fn a_stall_of_commits_does_not_count_against_a_session() {
    let cluster = with_sessions(1, PLENTY);
    for (commits_stall, ttl_ms) in [(true, Some(60_000)), (false, None)] {
        *cluster.fake.commits_stall.lock() = commits_stall;
        sleep(Duration::from_secs(61)).await;
        assert_eq!(cluster.proposer.renew(vec![SessionId(1)], 0).await, Ok(Ok(vec![ttl_ms])));
    }
}

#[tokio::test(start_paused = true)]
async fn the_time_in_which_a_stuttering_leader_serves_counts_against_a_session() {
    let cluster = fake_cluster(ME, PLENTY);
    cluster.apply([open(1, 5000)]);
    for second in 1..=16 {
        for (leadership, ms) in [(ME, 400), (NOBODY, 600)] {
            cluster.fake.lead(leadership);
            sleep(Duration::from_millis(ms)).await;
        }
        let lives = cluster.fake.replica.state().1.session_ref(SessionId(1)).is_some();
        assert_eq!(lives, second < 15, "5 s and three graces, in steps of 0.4 s: second {second}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_entry_on_another_thread_stops_the_clock() {
    struct Slow(Barrier);
    impl Observer for Slow {
        fn applied(&self, _: u64, _: &Outcome) {
            self.0.wait();
            self.0.wait();
        }
        fn installed(&self, _: u64, _: &State) {}
    }
    let cluster = fake_cluster(ME, 0);
    let (replica, slow) = (cluster.fake.replica.clone(), Arc::new(Slow(Barrier::new(2))));
    replica.observe(slow.clone());
    settle().await;
    let applying = std::thread::spawn(move || drop(replica.apply(1, None)));
    slow.0.wait();
    sleep(Duration::from_secs(10)).await;
    let counted_ms = cluster.proposer.inner.clock(ME.term).unwrap().now_ms();
    slow.0.wait();
    applying.join().unwrap();
    assert!(counted_ms <= 300, "{counted_ms} ms");
}
