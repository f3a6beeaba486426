//! Tests that sessions, locks and latches are renewed, are released when dropped, and notice a loss
//! in time.

use std::time::Duration;

use bytes::Bytes;
use ringfence_client::{Error, LatchState, Loss, SessionOptions};
use ringfence_client_fake::{Fault, Node, client, cluster, connected, faults, no_leader, status};
use tonic::{Code, Status};

use crate::patience::{until, within};

fn name(name: &'static str) -> Bytes {
    Bytes::from_static(name.as_bytes())
}

fn short() -> SessionOptions {
    SessionOptions::new().ttl(Duration::from_millis(600))
}

#[tokio::test]
async fn a_session_is_renewed_although_members_die_or_hang() {
    let (fake, mut nodes, client) = connected().await;
    let options = SessionOptions::new().ttl(Duration::from_secs(3));
    let session = client.open_session(options).await.unwrap();
    let renewals = |nodes: &[Node]| nodes.iter().map(|node| node.calls("renew")).sum::<u64>();
    until(&fake, |_| renewals(&nodes) > 0).await;
    nodes[0].kill();
    nodes[1].faults("renew", [Fault::Hang]);
    let before = renewals(&nodes);
    until(&fake, |_| renewals(&nodes) >= before + 3).await;
    assert!(session.is_valid());
}

#[tokio::test]
async fn a_late_answer_renews_a_session_from_when_it_was_asked_for() {
    let (_fake, nodes, client) = connected().await;
    let (ttl, delay) = (Duration::from_secs(60), Duration::from_secs(4));
    let session = client.open_session(SessionOptions::new().ttl(ttl)).await.unwrap();
    faults(&nodes, "renew", std::iter::repeat_n(Fault::Slow(delay), 100));
    session.renew().await.unwrap();
    assert!(session.is_valid() && session.remaining() < ttl - delay);
}

#[tokio::test]
async fn a_session_that_the_cluster_ended_is_lost() {
    let (fake, _nodes, client) = connected().await;
    let session = client.open_session(SessionOptions::new()).await.unwrap();
    fake.close(session.id()).unwrap();
    assert_eq!(session.lost().await, Loss::Expired);
    assert!(!session.is_valid());
    let error = session.kv().put("a", "1").await.unwrap_err();
    assert_eq!(error, Error::SessionLost { session: session.id() });
}

/// An abandoned attempt may reach the cluster after the lock was released, and make a claim that no
/// guard owns. Simulation seed 300638 shows this.
#[tokio::test]
async fn a_claim_that_arrives_after_the_release_is_withdrawn() {
    let (fake, nodes, client) = connected().await;
    let session = client.open_session(Default::default()).await.unwrap();
    nodes[0].faults("try_acquire", [Fault::Refuse(Status::unknown("transport error"))]);
    let guard = client.lock("l").session(&session).try_acquire().await.unwrap();
    let suffix = guard.claim().suffix.clone();
    guard.release().await.unwrap();
    fake.claim(&name("l"), session.id(), &suffix, &name("")).unwrap();
    until(&fake, |fake| fake.queue(&name("l")).is_empty()).await;
}

#[tokio::test]
async fn a_session_that_cannot_be_renewed_lapses_in_the_client() {
    let (_fake, mut nodes, client) = connected().await;
    let session = client.open_session(short()).await.unwrap();
    nodes.iter_mut().for_each(Node::kill);
    assert_eq!(session.lost().await, Loss::Lapsed);
    assert_eq!(session.remaining(), Duration::ZERO);
}

#[tokio::test]
async fn a_session_is_closed_when_it_is_dropped() {
    let (fake, _nodes, client) = connected().await;
    let session = client.open_session(SessionOptions::new().ttl(Duration::from_hours(1))).await.unwrap();
    let clone = session.clone();
    drop(session);
    assert!(clone.is_valid());
    drop(clone);
    until(&fake, |fake| fake.sessions() == 0).await;
}

#[tokio::test]
async fn closing_succeeds_when_repeated_or_after_a_lost_response() {
    let (fake, nodes, client) = connected().await;
    let session = client.open_session(Default::default()).await.unwrap();
    faults(&nodes, "close", [Fault::DoneBut(Status::unknown("broken"))]);
    session.close().await.unwrap();
    session.close().await.unwrap();
    assert_eq!(session.lost().await, Loss::Closed);
    assert_eq!(fake.sessions(), 0);
}

#[tokio::test]
async fn two_acquisitions_of_one_session_exclude_each_other() {
    let (fake, _nodes, client) = connected().await;
    let session = client.open_session(Default::default()).await.unwrap();
    let first = client.lock("l").session(&session).acquire().await.unwrap();
    let error = client.lock("l").session(&session).try_acquire().await.unwrap_err();
    assert!(matches!(error, Error::LockHeld { .. }), "{error:?}");
    let second = tokio::spawn(client.lock("l").session(&session).acquire());
    until(&fake, |fake| fake.queue(b"l").len() == 2).await;
    let token = first.token();
    first.release().await.unwrap();
    let second = second.await.unwrap().unwrap();
    assert!(second.token() > token && second.is_valid());
    drop(second);
    until(&fake, |fake| fake.queue(b"l").is_empty()).await;
    assert!(session.is_valid());
}

#[tokio::test]
async fn a_wait_moves_to_another_member_and_keeps_its_place() {
    let (fake, mut nodes, client) = connected().await;
    let holder = client.lock("l").acquire().await.unwrap();
    let waiter = tokio::spawn(client.lock("l").acquire());
    until(&fake, |fake| fake.queue(b"l").len() == 2).await;
    let place = fake.queue(b"l")[1].token;
    let other = tokio::spawn(client.lock("l").acquire());
    until(&fake, |fake| fake.queue(b"l").len() == 3).await;
    fake.lead(2);
    nodes[0].kill();
    holder.release().await.unwrap();
    let waiter = waiter.await.unwrap().unwrap();
    assert_eq!(waiter.token(), place);
    waiter.release().await.unwrap();
    other.await.unwrap().unwrap().release().await.unwrap();
}

#[tokio::test]
async fn a_wait_that_is_given_up_withdraws_its_claim() {
    let (fake, _nodes, client) = connected().await;
    let session = client.open_session(Default::default()).await.unwrap();
    let holder = client.lock("l").acquire().await.unwrap();
    let waiter = tokio::spawn(client.lock("l").session(&session).acquire());
    until(&fake, |fake| fake.queue(b"l").len() == 2).await;
    waiter.abort();
    until(&fake, |fake| fake.queue(b"l").len() == 1).await;
    // If the wait has its own session, the client closes that session.
    let waiter = tokio::spawn(client.lock("l").acquire());
    until(&fake, |fake| fake.queue(b"l").len() == 2).await;
    waiter.abort();
    until(&fake, |fake| fake.queue(b"l").len() == 1 && fake.sessions() == 2).await;
    assert!(holder.is_valid());
}

#[tokio::test]
async fn a_bounded_wait_times_out_and_leaves_nothing_behind() {
    let (fake, _nodes, client) = connected().await;
    let _holder = client.lock("l").acquire().await.unwrap();
    let error = client.lock("l").wait(Duration::from_millis(50)).acquire().await.unwrap_err();
    assert!(matches!(error, Error::Timeout { .. }), "{error:?}");
    until(&fake, |fake| fake.queue(b"l").len() == 1).await;
}

#[tokio::test]
async fn a_lock_released_by_force_is_lost() {
    let (fake, _nodes, client) = connected().await;
    let guard = client.lock("l").acquire().await.unwrap();
    let token = guard.token();
    let force = tokio::spawn({
        let client = client.clone();
        async move { client.locks().force_release("l", token).await }
    });
    assert_eq!(guard.lost().await, Loss::Revoked);
    assert!(!guard.is_valid());
    assert_eq!(force.await.unwrap().unwrap().token, token);
    let error = guard.release().await.unwrap_err();
    assert!(matches!(error, Error::NotHeld { .. }), "{error:?}");
    until(&fake, |fake| fake.sessions() == 0).await;
}

#[tokio::test]
async fn a_retried_release_succeeds_if_its_first_attempt_was_applied() {
    let (fake, nodes, client) = connected().await;
    let session = client.open_session(Default::default()).await.unwrap();
    let guard = client.lock("l").session(&session).acquire().await.unwrap();
    faults(&nodes, "release", [Fault::DoneBut(Status::unknown("broken"))]);
    guard.release().await.unwrap();
    assert!(fake.queue(b"l").is_empty());
    // If another client has released the claim, `release` returns an error.
    let guard = client.lock("l").session(&session).acquire().await.unwrap();
    fake.release(&name("l"), |_| true);
    let error = guard.release().await.unwrap_err();
    assert!(matches!(error, Error::NotHeld { .. } | Error::Unknown { .. }), "{error:?}");
}

#[tokio::test]
async fn a_latch_campaigns_again_after_losing_leadership() {
    let (fake, _nodes, client) = connected().await;
    let latch = client.latch("e").value("one").start();
    let mut changes = latch.changes();
    let token = latch.wait_for_leadership().await.unwrap();
    assert_eq!(latch.token(), Some(token));
    let mut observer = client.election("e").observe();
    let view = observer.next().await.unwrap().unwrap();
    assert_eq!(view.leader.unwrap().token, token);
    latch.proclaim("two").await.unwrap();
    let view = observer.next().await.unwrap().unwrap();
    assert_eq!(view.leader.unwrap().value, "two");

    client.election("e").resign(token).await.unwrap();
    let again = loop {
        match changes.next().await.unwrap() {
            LatchState::Leading { token: now } if now != token => break now,
            LatchState::Closed { error } => panic!("{error:?}"),
            _ => {}
        }
    };
    assert!(again > token);
    assert_eq!(fake.queue(b"e")[0].value, "two");
    latch.close().await.unwrap();
    assert_eq!(changes.next().await, Some(LatchState::Closed { error: None }));
    assert_eq!(changes.next().await, None);
    until(&fake, |fake| fake.queue(b"e").is_empty() && fake.sessions() == 0).await;
}

#[tokio::test]
async fn a_refused_latch_ends_with_the_error() {
    let (_fake, nodes, client) = connected().await;
    faults(&nodes, "campaign", [Fault::Refuse(status(Code::InvalidArgument, "INVALID_NAME"))]);
    let latch = client.latch("/e").start();
    let error = latch.wait_for_leadership().await.unwrap_err();
    assert_eq!(error.kind(), "INVALID_NAME");
    assert!(!latch.has_leadership());
}

#[tokio::test]
async fn an_observer_survives_members_that_die() {
    let (fake, mut nodes, client) = connected().await;
    let mut observer = client.election("e").observe();
    assert_eq!(observer.next().await.unwrap().unwrap().leader, None);
    for node in &mut nodes {
        let session = fake.open(1000);
        node.kill();
        let claim = fake.claim(&name("e"), session, &Bytes::new(), &Bytes::new()).unwrap();
        let view = observer.next().await.unwrap().unwrap();
        assert_eq!(view.leader.unwrap().token, claim.token);
        fake.close(session).unwrap();
        assert_eq!(observer.next().await.unwrap().unwrap().leader, None);
        node.restart();
    }
}

#[tokio::test]
async fn a_session_that_opens_at_the_second_attempt_asks_for_the_lock() {
    let (fake, nodes, client) = connected().await;
    faults(&nodes, "open", [no_leader()]);
    let guard = client.lock("l").wait(Duration::from_secs(20)).acquire().await.unwrap();
    assert_eq!(fake.queue(b"l")[0].session_id, guard.session().id());
    let kept = format!("{:?}", guard.session().client());
    assert!(kept.contains("deadline: Some(30s)"), "the wait's bound doesn't stick: {kept}");
}

#[tokio::test]
async fn a_first_claim_whose_answer_is_lost_does_not_block_the_lock() {
    for waits in [false, true] {
        let (fake, nodes) = cluster();
        let lock = client(&nodes).await.lock("l").wait(Duration::from_secs(60));
        nodes[0].faults("open", [Fault::DoneBut(Status::unknown("broken"))]);
        let guard = if waits { lock.clone().acquire().await } else { lock.clone().try_acquire().await }.unwrap();
        assert_eq!(fake.queue(b"l")[0].session_id, guard.session().id());
        assert!(matches!(lock.try_acquire().await, Err(Error::LockHeld { .. })));
        until(&fake, |fake| fake.sessions() == 1).await;
    }
}

#[tokio::test]
async fn a_second_wait_for_a_loss_goes_on_where_the_first_one_stopped() {
    let (fake, nodes, client) = connected().await;
    let validations = || nodes.iter().map(|node| node.calls("validate")).sum::<u64>();
    // A wait that needs compacted history validates the claim instead. So does one whose first wait
    // was too short for a progress report, which only a slow machine causes.
    within(async {
        loop {
            let guard = client.lock("job").ttl(Duration::from_hours(1)).acquire().await.unwrap();
            let revision = fake.put(&name("elsewhere"), &Bytes::new(), None);
            assert!(tokio::time::timeout(Duration::from_millis(200), guard.lost()).await.is_err());
            fake.compact(revision);
            let before = validations();
            fake.release(&name("job"), |_| true);
            assert_eq!(guard.lost().await, Loss::Revoked);
            if validations() == before {
                return;
            }
        }
    })
    .await;
}
