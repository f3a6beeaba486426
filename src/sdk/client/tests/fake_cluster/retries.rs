//! Which calls the client retries, and on which member.

use std::time::Duration;

use ringfence_client::{Error, RetryPolicy, WatchOptions};
use ringfence_client_fake::{Fault, Node, builder, client, cluster, connected, faults, no_leader, status};
use tonic::{Code, Status};

use crate::patience::within;

fn broken() -> Status {
    Status::unknown("transport error")
}

#[tokio::test]
async fn writes_go_to_the_leader_and_follow_it() {
    let (fake, nodes, client) = connected().await;
    let kv = client.kv();
    for _ in 0..3 {
        kv.put("a", "1").await.unwrap();
    }
    assert_eq!(nodes[0].calls("put"), 3);
    // The next write's response carries the new term, which makes the client look for the leader.
    fake.lead(2);
    kv.put("a", "1").await.unwrap();
    within(async {
        while nodes[1].calls("put") == 0 {
            tokio::time::sleep(Duration::from_millis(20)).await;
            kv.put("a", "1").await.unwrap();
        }
    })
    .await;
    let before = nodes[0].calls("put");
    kv.put("a", "1").await.unwrap();
    assert_eq!(nodes[0].calls("put"), before);
}

#[tokio::test]
async fn a_put_without_a_number_whose_outcome_is_unknown_is_not_repeated() {
    let (fake, nodes) = cluster();
    let client = builder(&nodes).numbered_writes(false).build().unwrap();
    // Older members use another status code.
    let unknown = [Code::Unknown, Code::Unavailable].map(|code| status(code, "OUTCOME_UNKNOWN"));
    for status in unknown.into_iter().chain([broken(), Status::deadline_exceeded("Timeout expired")]) {
        let before = fake.revision();
        faults(&nodes, "put", [Fault::DoneBut(status.clone())]);
        let error = client.kv().put("a", "1").await.unwrap_err();
        assert!(matches!(error, Error::Unknown { .. }), "{error:?}");
        assert_eq!(fake.revision(), before + 1);
        for node in &nodes {
            within(async { while client.kv().put("drain", "").await.is_err() {} }).await;
            let _ = node;
        }
    }
}

/// The write has a number, so a late attempt can't overwrite a newer value.
#[tokio::test]
async fn a_latch_repeats_its_proclamation_after_an_unknown_outcome() {
    let (fake, nodes) = cluster();
    let latch = client(&nodes).await.latch("e").start();
    latch.wait_for_leadership().await.unwrap();
    faults(&nodes, "proclaim", [Fault::DoneBut(broken())]);
    latch.proclaim("a").await.unwrap();
    assert_eq!(fake.queue(b"e")[0].value, "a");
    assert!(nodes.iter().map(|node| node.calls("proclaim")).sum::<u64>() > 1);
}

#[tokio::test]
async fn a_plain_put_that_was_surely_not_done_is_repeated() {
    let (fake, nodes, client) = connected().await;
    nodes[0].faults("put", [no_leader(), no_leader()]);
    nodes[1].faults("put", [no_leader()]);
    nodes[2].faults("put", [no_leader()]);
    client.kv().put("a", "1").await.unwrap();
    assert_eq!(fake.get(b"a").unwrap().version, 1);
}

#[tokio::test]
async fn a_member_that_is_down_is_skipped() {
    let (fake, mut nodes) = cluster();
    nodes[0].kill();
    // The client never connected to that member, so it knows that nothing was applied there.
    let client = client(&nodes).await;
    for _ in 0..10 {
        client.kv().put("a", "1").await.unwrap();
    }
    assert_eq!(fake.get(b"a").unwrap().version, 10);
    assert!(client.kv().get("a").await.unwrap().is_some());
}

#[tokio::test]
async fn a_write_that_meets_a_broken_connection_is_done_once_or_unknown() {
    let (fake, mut nodes, client) = connected().await;
    client.kv().put("a", "1").await.unwrap();
    nodes[0].kill();
    match client.kv().put("a", "2").await {
        Ok(put) => assert_eq!(fake.get(b"a").unwrap().mod_revision, put.revision),
        Err(error) => assert!(matches!(error, Error::Unknown { .. }), "{error:?}"),
    }
    assert!(fake.get(b"a").unwrap().version <= 2);
    let session = client.open_session(Default::default()).await.unwrap();
    nodes[1].kill();
    session.kv().put("b", "1").await.unwrap();
    assert_eq!(fake.get(b"b").unwrap().version, 1);
}

#[tokio::test]
async fn a_write_within_a_session_is_repeated_and_has_one_effect() {
    let (fake, nodes, client) = connected().await;
    let session = client.open_session(Default::default()).await.unwrap();
    faults(&nodes, "put", [Fault::DoneBut(broken()), no_leader()]);
    let first = session.kv().put("a", "1").await.unwrap();
    let kv = fake.get(b"a").unwrap();
    assert_eq!((kv.version, kv.mod_revision), (1, first.revision));
    session.kv().put("a", "2").await.unwrap();
    assert_eq!(fake.get(b"a").unwrap().version, 2);
}

#[tokio::test]
async fn a_transient_refusal_after_a_lost_response_leaves_the_outcome_unknown() {
    // Only `KEY_IS_CLAIM` is final. The cluster stores that refusal like any reply, and a retry
    // gets the first attempt's stored reply. So if the retry is refused with `KEY_IS_CLAIM`, the
    // first attempt wasn't applied either.
    for (reason, is_transient) in
        [("STATE_FULL", true), ("FORBIDDEN", true), ("UNIDENTIFIED", true), ("KEY_IS_CLAIM", false)]
    {
        let (_fake, nodes, client) = connected().await;
        let session = client.open_session(Default::default()).await.unwrap();
        let refusal = || Fault::Refuse(status(Code::FailedPrecondition, reason));
        nodes[0].faults("put", [refusal(), Fault::Refuse(broken()), refusal()]);
        nodes[1..].iter().for_each(|node| node.faults("put", [refusal()]));
        let at_once = session.kv().put("a", "1").await.unwrap_err();
        assert!(matches!(at_once, Error::Refused { .. }), "{reason}: {at_once:?}");
        let repeated = session.kv().put("a", "2").await.unwrap_err();
        assert_eq!(matches!(repeated, Error::Unknown { .. }), is_transient, "{reason}: {repeated:?}");
    }
}

#[tokio::test]
async fn a_read_leaves_a_member_that_hangs() {
    let (_fake, nodes, client) = connected().await;
    faults(&nodes[..2], "range", [Fault::Hang, Fault::Hang]);
    assert_eq!(client.kv().get("a").await.unwrap(), None);
}

#[tokio::test]
async fn a_write_that_cannot_be_retried_avoids_members_that_hang() {
    let (fake, nodes) = cluster();
    faults(&nodes[..2], "members", std::iter::repeat_n(Fault::Hang, 1000));
    faults(&nodes[..2], "put", std::iter::repeat_n(Fault::Hang, 1000));
    // Each new client starts at a random member, and hasn't had an answer from any member yet.
    let puts = (0..12).map(|_| {
        let client = builder(&nodes).build().unwrap();
        async move { client.kv().put("a", "1").await }
    });
    for put in futures::future::join_all(puts).await {
        put.unwrap();
    }
    assert_eq!(fake.get(b"a").unwrap().version, 12);
}

#[tokio::test]
async fn calls_that_were_certainly_not_applied_fail_as_unavailable() {
    let (_fake, mut nodes) = cluster();
    let policy = RetryPolicy { attempts_max: 4, ..RetryPolicy::default() };
    let client = builder(&nodes).retry(policy).build().unwrap();
    faults(&nodes, "put", (0..4).map(|_| no_leader()));
    faults(&nodes, "open", (0..4).map(|_| no_leader()));
    let error = client.kv().put("a", "1").await.unwrap_err();
    assert!(matches!(error, Error::Unavailable { .. }), "{error:?}");
    assert!(error.is_transient());
    let error = client.open_session(Default::default()).await.unwrap_err();
    assert!(matches!(error, Error::Unavailable { .. }), "{error:?}");
    nodes.iter_mut().for_each(Node::kill);
    let policy = RetryPolicy { attempts_max: 4, ..RetryPolicy::default() };
    let client = builder(&nodes).retry(policy).build().unwrap();
    let error = client.kv().put("a", "1").await.unwrap_err();
    assert!(matches!(error, Error::Unavailable { .. }), "{error:?}");
    let error = client.kv().get("a").await.unwrap_err();
    assert!(matches!(error, Error::Unavailable { .. }), "{error:?}");
}

#[tokio::test]
async fn a_killed_fake_member_refuses_connections_but_keeps_its_port() {
    let (_fake, mut nodes) = cluster();
    nodes[2].kill();
    let taken = tokio::net::TcpSocket::new_v4().unwrap().bind(nodes[2].address).unwrap_err();
    assert_eq!(taken.kind(), std::io::ErrorKind::AddrInUse);
    let refused = tokio::net::TcpStream::connect(nodes[2].address).await.unwrap_err();
    assert_eq!(refused.kind(), std::io::ErrorKind::ConnectionRefused);
}

#[tokio::test]
async fn a_member_that_is_down_does_not_hide_the_answers_of_the_others() {
    let (_fake, mut nodes) = cluster();
    nodes[2].kill();
    faults(&nodes[..2], "range", std::iter::repeat_n(no_leader(), 1000));
    faults(&nodes[..2], "watch", std::iter::repeat_n(no_leader(), 1000));
    // The router avoids the member that is down, so the second round of attempts tries that member
    // last.
    let pause = Duration::from_millis(1);
    let policy = RetryPolicy { attempts_max: 6, pause_min: pause, pause_max: pause };
    let client = builder(&nodes).retry(policy).build().unwrap();
    let error = client.kv().get("a").await.unwrap_err();
    assert!(error.to_string().ends_with("NO_LEADER"), "{error}");

    let client = builder(&nodes).deadline(Duration::from_secs(3)).build().unwrap();
    let error = client.watch(WatchOptions::key("a")).await.unwrap_err();
    assert!(error.to_string().ends_with("NO_LEADER"), "{error}");
}

#[tokio::test]
async fn a_refusal_is_final() {
    let (_fake, nodes, client) = connected().await;
    nodes[0].faults("put", [Fault::Refuse(status(Code::InvalidArgument, "LIMIT_EXCEEDED"))]);
    let error = client.kv().put("a", "1").await.unwrap_err();
    assert_eq!(error.kind(), "LIMIT_EXCEEDED");
    assert_eq!(nodes.iter().map(|node| node.calls("put")).sum::<u64>(), 1);
}
