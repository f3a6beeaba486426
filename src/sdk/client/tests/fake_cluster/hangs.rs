//! A lease is renewed only for a task that could use it. Each test hangs a task by no longer
//! polling it, while its runtime goes on.

use std::{future::pending, time::Duration};

use ringfence_client::{Error, Loss};
use ringfence_client_fake::{FakeCluster, Fault, Node, builder, cluster, connected, faults};

use crate::patience::{until, within};

/// Short enough to outwait, and long enough for a busy machine.
const TTL: Duration = Duration::from_secs(3);

/// Polls `task` until `holds` is true.
async fn poll_until(task: impl Future + Unpin, fake: &FakeCluster, holds: impl Fn(&FakeCluster) -> bool) {
    tokio::select! {
        biased;
        () = until(fake, holds) => {}
        _ = task => panic!("the task has ended"),
    }
}

/// Waits until no renewal has come for a TTL, after which a real cluster would end the session.
async fn renewals_stop(nodes: &[Node]) {
    let renewals = || nodes.iter().map(|node| node.calls("renew")).sum::<u64>();
    within(async {
        loop {
            let before = renewals();
            tokio::time::sleep(TTL).await;
            if renewals() == before {
                return;
            }
        }
    })
    .await;
}

#[tokio::test]
async fn a_hung_waiter_is_not_renewed_and_claims_again_when_it_wakes() {
    let (fake, nodes) = cluster();
    let client = builder(&nodes).max_blocking(Duration::from_millis(1)).build().unwrap();
    let holder = fake.open(0);
    fake.claim(&"l".into(), holder, &"".into(), &"".into()).unwrap();
    let mut waiter = Box::pin(client.lock("l").ttl(TTL).acquire());
    let mut candidate = Box::pin(client.election("l").candidate().ttl(TTL).while_leading(|_| pending()));
    poll_until(&mut candidate, &fake, |fake| fake.queue(b"l").len() == 2).await;
    poll_until(&mut waiter, &fake, |fake| fake.queue(b"l").len() == 3).await;
    let unseen = fake.queue(b"l")[2].token;
    fake.close(holder).unwrap();
    renewals_stop(&nodes).await;
    drop(candidate);
    assert!(within(waiter).await.unwrap().token() > unseen);
}

#[tokio::test]
async fn a_job_that_hangs_between_its_grant_and_its_start_is_not_renewed() {
    let (fake, nodes) = cluster();
    let client = builder(&nodes).max_blocking(Duration::from_millis(1)).build().unwrap();
    let once = client.once("l").with_lock(|lock| lock.ttl(TTL));
    let mut job = Box::pin(once.run(|_| pending::<Result<(), Error>>()));
    faults(&nodes, "txn", std::iter::repeat_n(Fault::Hang, 100));
    poll_until(&mut job, &fake, |_| nodes.iter().any(|node| node.calls("txn") > 0)).await;
    renewals_stop(&nodes).await;
}

#[tokio::test]
async fn max_hold_counts_from_a_grant_that_the_waiter_has_not_seen() {
    let (fake, nodes) = cluster();
    let client = builder(&nodes).max_blocking(Duration::MAX).build().unwrap();
    let holder = fake.open(0);
    fake.claim(&"l".into(), holder, &"".into(), &"".into()).unwrap();
    let pending = client.lock("l").ttl(TTL).max_hold(Duration::from_millis(1)).begin(false).await.unwrap();
    let session = pending.session().clone();
    let mut waiter = Box::pin(pending.acquire());
    poll_until(&mut waiter, &fake, |fake| fake.queue(b"l").len() == 2).await;
    for _ in 0..3 {
        session.renew().await.expect("the wait doesn't count");
    }
    fake.close(holder).unwrap();
    assert_eq!(within(session.lost()).await, Loss::Lapsed);
}

#[tokio::test]
async fn the_max_hold_of_a_failed_wait_does_not_limit_the_sessions_next_lock() {
    let (_fake, _nodes, client) = connected().await;
    let pending = client.lock("l").max_hold(Duration::from_nanos(1)).begin(false).await.unwrap();
    let session = pending.session().clone();
    drop(pending);
    let guard = client.lock("other").session(&session).acquire().await.unwrap();
    session.renew().await.unwrap();
    assert_eq!(guard.loss(), None);
}
