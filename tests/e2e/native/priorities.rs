//! Priorities in elections, and hand-overs to a better candidate.

use std::time::{Duration, Instant};

use ringfence_client::{Client, Error};
use ringfence_harness::{
    TestCluster,
    raw::{bytes, campaign, refusal},
    wait::{until, within},
};
use ringfence_proto::v1::ElectionCampaignRequest;
use tonic::Code;

use super::lock_sets::{TTL, queue_has};

/// Waits until the waiters have these priorities, in this order.
async fn waiters_are(client: &Client, priorities: &[Option<u16>]) {
    until("the order of the waiters", async || {
        let queue = client.locks().describe("e", 0).await.map_err(|error| error.to_string())?;
        let found = Vec::from_iter(queue.waiters.iter().map(|claim| claim.priority()));
        if found == priorities { Ok(()) } else { Err(format!("{found:?}")) }
    })
    .await;
}

#[tokio::test]
async fn the_best_candidate_takes_over_with_a_higher_token_although_a_member_is_killed() {
    let (cluster, client) = TestCluster::with_client(3).await;
    let latch = |priority| client.latch("e").priority(priority).ttl(TTL).start();
    let low = latch(1);
    let first = within("a leader", low.wait_for_leadership()).await.unwrap();
    let _middle = latch(5);
    waiters_are(&client, &[Some(5)]).await;
    cluster.node(cluster.leader().await).kill().await.unwrap();
    let high = latch(9);
    waiters_are(&client, &[Some(9), Some(5)]).await;

    let successor = within("a successor", low.successor(Duration::from_millis(10))).await.unwrap();
    assert_eq!(successor.priority(), Some(9));
    assert!(low.has_leadership() && !high.has_leadership(), "nothing removes a leader by force");
    // If the cluster is slow, the latch resigns in the background.
    low.step_down().await.ok();
    assert!(!low.has_leadership());
    assert!(within("the hand-over", high.wait_for_leadership()).await.unwrap() > first);
    waiters_are(&client, &[Some(5), Some(1)]).await;
    assert!(matches!(low.successor(Duration::ZERO).await, Err(Error::NotHeld { .. })));
}

#[tokio::test]
async fn a_candidate_without_a_priority_keeps_its_place() {
    let (cluster, client) = TestCluster::with_client(1).await;
    let leader = client.lock("e").priority(1).ttl(TTL).acquire().await.unwrap();
    let plain = tokio::spawn(client.lock("e").ttl(TTL).acquire());
    queue_has(&cluster, "e", 1, 1).await;
    let _high = client.latch("e").priority(9).ttl(TTL).start();
    waiters_are(&client, &[None, Some(9)]).await;
    let (successor, _) = tokio::join!(leader.successor(Duration::ZERO), async {
        client.locks().force_release("e", leader.token()).await.unwrap()
    });
    assert!(matches!(successor, Err(Error::NotHeld { token, .. }) if token == leader.token()), "{successor:?}");
    let plain = within("the grant", plain).await.unwrap().unwrap();
    assert_eq!(within("a successor", plain.successor(Duration::ZERO)).await.unwrap().priority(), Some(9));

    let unnumbered = ElectionCampaignRequest { suffix: bytes("priority.3"), ..campaign("e", plain.session().id()) };
    let refused = refusal(cluster.raw(1).election.campaign(unnumbered).await);
    assert_eq!(refused, (Code::InvalidArgument, "INVALID_ARGUMENT".into()));
}

/// With `--nocapture`, this test prints how long the election had no leader.
#[tokio::test]
async fn each_hand_over_goes_to_the_better_candidate() {
    let cluster = TestCluster::of(TestCluster::steady(3)).await;
    let client = cluster.client().await;
    let latch = |priority| client.latch("e").priority(priority).ttl(TTL).start();
    let mut leader = latch(0);
    let mut token = within("a leader", leader.wait_for_leadership()).await.unwrap();
    let mut gaps = Vec::new();
    for priority in 1..=20 {
        let better = latch(priority);
        within("a successor", leader.successor(Duration::ZERO)).await.unwrap();
        let stopped = Instant::now();
        let elected = async { (better.wait_for_leadership().await.unwrap(), stopped.elapsed()) };
        let (_, (next, gap)) = within("the hand-over", async { tokio::join!(leader.step_down(), elected) }).await;
        assert!(next > token && !leader.has_leadership());
        gaps.push(gap);
        (leader, token) = (better, next);
    }
    gaps.sort();
    println!("hand-over gap: median {:?}, longest {:?}", gaps[gaps.len() / 2], gaps[gaps.len() - 1]);
}
