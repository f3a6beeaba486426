//! The Rust client runs work under a lock, and in the terms of a campaign.

use std::{future::pending, sync::Arc, time::Duration};

use ringfence_client::{
    CampaignError, CampaignState, CampaignStatus, Candidate, Client, Compare, Error, HeldLock, LatchState, Loss, Op,
    SessionOptions, Term, Txn, WorkError,
};
use ringfence_harness::{
    TestCluster,
    wait::{until, within},
};
use tokio::sync::{mpsc, oneshot};

use super::lock_sets::{TTL, queue_has};

fn candidate(client: &Client) -> Candidate {
    client.election("e").candidate().ttl(TTL)
}

async fn term_of(status: &CampaignStatus) -> Term {
    until("a term", async || status.term().ok_or(status.state())).await
}

async fn rob(lock: &HeldLock) {
    lock.session().client().locks().force_release(&lock.claim().name, lock.token()).await.unwrap();
}

async fn claims(client: &Client) -> usize {
    let queue = client.locks().describe("e", 0).await.unwrap();
    queue.owners.len() + queue.waiters.len()
}

#[tokio::test]
async fn a_refused_fenced_write_is_an_error_and_runs_neither_branch() {
    let (_cluster, client) = TestCluster::with_client(1).await;
    let guard = client.lock_all(["e", "f"]).ttl(TTL).acquire().await.unwrap();
    let txn = |value| Txn::new().when(Compare::exists("missing")).otherwise(Op::put("k", value));
    assert!(!guard.kv().txn(txn("held")).await.unwrap().succeeded);
    client.locks().force_release("f", guard.token_of("f").unwrap()).await.unwrap();
    assert!(matches!(guard.kv().txn(txn("lost")).await, Err(Error::NotHeld { .. })));
    assert_eq!(guard.loss(), Some(Loss::Revoked));
    assert!(guard.kv().get("k").await.is_err() && guard.sleep(TTL).await.is_err());
    assert_eq!(client.kv().get("k").await.unwrap().unwrap().value, "held");
}

#[tokio::test]
async fn run_fails_at_a_loss_and_releases_after_a_panic() {
    let (_cluster, client) = TestCluster::with_client(1).await;
    let session = client.open_session(SessionOptions::new().ttl(TTL)).await.unwrap();
    let lock = || client.lock("e").session(&session);
    for hangs in [true, false] {
        let robbed = lock().run(|lock| async move {
            rob(&lock).await;
            if hangs { pending().await } else { Ok(()) }
        });
        assert!(matches!(within("the loss", robbed).await, Err(Error::NotHeld { .. })));
    }
    let kept = lock().run(|lock| async { Ok::<_, Error>(lock) }).await.unwrap();
    assert!(session.is_valid() && !kept.is_valid(), "a handle ends with the release");
    let panics = lock().run::<(), Error, _>(|_| async { panic!("planned") });
    assert!(tokio::spawn(panics).await.unwrap_err().is_panic());
    assert_eq!(claims(&client).await, 0);
}

#[tokio::test]
async fn each_loss_drops_the_work_and_the_next_term_starts_it_again() {
    let (cluster, client) = TestCluster::with_client(1).await;
    let (started, mut works) = mpsc::unbounded_channel();
    let candidate = candidate(&client);
    let status = candidate.status();
    let campaign = tokio::spawn(candidate.while_leading(move |term| {
        let (running, dropped) = oneshot::channel::<()>();
        started.send((term, dropped)).unwrap();
        async move {
            let _running = running;
            pending().await
        }
    }));
    for _ in 0..3 {
        let (term, dropped) = within("a term", works.recv()).await.unwrap();
        assert_eq!(status.state(), CampaignState::Leading { token: term.token() });
        rob(&term).await;
        within("the work's end", dropped).await.unwrap_err();
        assert!(term.while_held(async {}).await.is_err());
    }
    term_of(&status).await;
    campaign.abort();
    campaign.await.unwrap_err();
    assert!(matches!(status.state(), CampaignState::Ended { .. }));
    queue_has(&cluster, "e", 0, 0).await;
}

#[tokio::test]
async fn only_the_applications_errors_and_recurring_losses_end_a_campaign() {
    let (_cluster, client) = TestCluster::with_client(1).await;
    let outage = || Err(Error::Unavailable { message: String::new() }.into());
    let lost = |session| Err(Error::SessionLost { session }.into());
    let scripts: [(Vec<Result<(), WorkError>>, _); 3] = [
        (vec![Ok(()), outage(), outage(), Err("no disk".into())], "failed: no disk"),
        (vec![lost(1), lost(2), lost(2)], "2 is over"),
        (vec![], "panicked: planned"),
    ];
    for (results, words) in scripts {
        let mut results = results.into_iter();
        let candidate = candidate(&client);
        let status = candidate.status();
        let campaign = candidate.while_leading(|_| std::future::ready(results.next().expect("planned")));
        let cause = within("the end", campaign).await.unwrap_err().to_string();
        assert!(cause.contains(words) && results.next().is_none(), "{cause}");
        assert_eq!((status.state(), claims(&client).await), (CampaignState::Ended { cause }, 0));
    }
    let misnamed = client.election("").candidate().while_leading(|_| pending());
    assert!(matches!(within("the refusal", misnamed).await, Err(CampaignError::Refused(_))));
}

#[tokio::test]
async fn a_leader_saves_its_work_at_a_hand_over_and_a_deaf_one_is_dropped_at_the_shutdown() {
    let (_cluster, client) = TestCluster::with_client(1).await;
    let (stop_low, stopped) = oneshot::channel::<()>();
    let low = candidate(&client).priority(1).yield_after(Duration::ZERO).grace(TTL).until(stopped);
    let low_status = low.status();
    let low = tokio::spawn(low.while_leading(|term| async move {
        let why = term.stopping().await;
        term.kv().put("saved", format!("{} {}", why.kind(), term.token())).await?;
        Err("an error after the notice counts only at the shutdown".into())
    }));
    let has_saved = async |term: Term| {
        assert_eq!(client.kv().get("saved").await.unwrap().unwrap().value, format!("handed_over {}", term.token()));
    };
    let first = term_of(&low_status).await;

    let (stop_high, stopped) = oneshot::channel::<()>();
    let high = candidate(&client).priority(2).until(stopped);
    let high_status = high.status();
    let high = tokio::spawn(high.while_leading(|_| pending()));
    term_of(&high_status).await;
    has_saved(first).await;
    drop(stop_high);
    within("the shutdown", high).await.unwrap().unwrap();

    let second = term_of(&low_status).await;
    drop(stop_low);
    let last_error = within("the shutdown", low).await.unwrap().unwrap_err();
    assert!(last_error.to_string().contains("after the notice"), "{last_error}");
    has_saved(second).await;
    assert_eq!(claims(&client).await, 0);
}

#[tokio::test]
async fn a_shared_latch_lends_its_term_and_has_left_after_its_shutdown() {
    let (cluster, client) = TestCluster::with_client(1).await;
    let latch = || Arc::new(client.latch("e").ttl(TTL).start());
    let leader = latch();
    let term = within("a term", leader.wait_for_term()).await.unwrap();
    assert!(futures::poll!(Box::pin(term.proclaim("cancelled"))).is_pending());
    term.proclaim("last").await.unwrap();
    let standby = latch();
    queue_has(&cluster, "e", 1, 1).await;
    assert_eq!(client.election("e").leader().await.unwrap().leader.unwrap().value, "last");
    for (latch, left) in [(standby, 1), (leader, 0)] {
        latch.shutdown().await.unwrap();
        assert_eq!((latch.state(), claims(&client).await), (LatchState::Closed { error: None }, left));
    }
    assert!(term.kv().put("k", "v").await.is_err());
}
