//! Plain writes get numbers, from sessions that the client opens and closes by itself.

use std::{iter::repeat_n, time::Duration};

use futures::future::try_join_all;
use ringfence_client::Error;
use ringfence_client_fake::{Fault, Node, builder, cluster, connected, faults, no_leader, status};
use tonic::{Code, Status};

use crate::patience::until;

fn calls(nodes: &[Node], call: &'static str) -> u64 {
    nodes.iter().map(|node| node.calls(call)).sum()
}

fn lost_answer() -> Fault {
    Fault::DoneBut(Status::unknown("transport error"))
}

#[tokio::test]
async fn a_write_whose_answer_is_lost_is_repeated_and_has_one_effect() {
    let (fake, nodes, client) = connected().await;
    faults(&nodes, "put", [lost_answer()]);
    let put = client.kv().put("a", "1").await.unwrap();
    let stored = fake.get(b"a").unwrap();
    assert_eq!((stored.version, stored.mod_revision), (1, put.revision));
    assert!(calls(&nodes, "put") > 1);
}

#[tokio::test]
async fn a_first_write_outlives_the_only_member_that_the_client_was_given() {
    let (fake, mut nodes) = cluster();
    nodes[0].faults("members", repeat_n(Fault::Slow(Duration::from_millis(200)), 100));
    nodes[0].faults("put", repeat_n(Fault::Hang, 100));
    let kv = builder(&nodes[..1]).build().unwrap().kv();
    let put = tokio::spawn(async move { kv.put("a", "1").await });
    until(&fake, |_| nodes[0].calls("put") > 0).await;
    nodes[0].kill();
    fake.lead(2);
    put.await.unwrap().unwrap();
    assert_eq!(fake.get(b"a").unwrap().version, 1);
}

#[tokio::test]
async fn only_a_write_opens_the_session_and_a_flush_or_a_drop_closes_it() {
    let (fake, _nodes, client) = connected().await;
    client.kv().get("a").await.unwrap();
    assert_eq!(fake.sessions(), 0);
    try_join_all((0..20).map(|_| async { client.kv().put("a", "1").await })).await.unwrap();
    assert_eq!(fake.sessions(), 1);
    client.flush().await;
    until(&fake, |fake| fake.sessions() == 0).await;
    client.kv().put("a", "1").await.unwrap();
    assert_eq!((fake.sessions(), fake.get(b"a").unwrap().version), (1, 21));
    drop(client);
    until(&fake, |fake| fake.sessions() == 0).await;
}

#[tokio::test]
async fn writes_that_run_ahead_of_an_open_one_use_another_session() {
    let (fake, nodes, client) = connected().await;
    faults(&nodes[..1], "put", [Fault::Hang]);
    let kv = client.kv();
    let mut slow = Box::pin(kv.put("slow", "1"));
    tokio::select! {
        biased;
        () = until(&fake, |_| calls(&nodes, "put") > 0) => {}
        _ = &mut slow => panic!("the write has ended"),
    }
    for _ in 0..64 {
        assert_eq!(fake.sessions(), 1);
        kv.put("a", "1").await.unwrap();
    }
    assert_eq!(fake.sessions(), 2);
    slow.await.unwrap();
}

#[tokio::test]
async fn a_sessions_writes_wait_before_the_cluster_would_forget_an_open_one() {
    let (fake, nodes, client) = connected().await;
    let kv = client.open_session(Default::default()).await.unwrap().kv();
    faults(&nodes[..1], "put", [Fault::Hang]);
    let mut slow = Box::pin(kv.put("slow", "1"));
    tokio::select! {
        biased;
        () = until(&fake, |_| calls(&nodes, "put") > 0) => {}
        _ = &mut slow => panic!("the write has ended"),
    }
    for _ in 0..63 {
        kv.put("a", "1").await.unwrap();
    }
    let (ahead, slow) = tokio::try_join!(kv.put("a", "1"), slow).unwrap();
    assert!(slow.revision < ahead.revision);
}

#[tokio::test]
async fn without_a_session_a_write_is_sent_once() {
    let (fake, nodes, client) = connected().await;
    faults(&nodes, "open", repeat_n(Fault::Refuse(status(Code::ResourceExhausted, "STATE_FULL")), 100));
    client.kv().put("a", "1").await.unwrap();
    faults(&nodes, "put", [lost_answer()]);
    let error = client.kv().put("a", "2").await.unwrap_err();
    assert!(matches!(error, Error::Unknown { .. }), "{error:?}");
    assert_eq!((fake.sessions(), fake.get(b"a").unwrap().version), (0, 2));
}

#[tokio::test]
async fn a_refused_number_is_dropped_unless_an_attempt_may_have_taken_effect() {
    for reason in ["STATE_FULL", "SESSION_EXPIRED", "SESSION_FOREIGN"] {
        let (fake, nodes) = cluster();
        let client = builder(&nodes[..1]).build().unwrap();
        client.cluster().members().await.unwrap();
        let refusal = Fault::Refuse(status(Code::FailedPrecondition, reason));
        faults(&nodes[..1], "put", [refusal.clone()]);
        client.kv().put("a", "1").await.unwrap();

        faults(&nodes[..1], "put", [lost_answer()]);
        faults(&nodes, "put", [refusal]);
        let error = client.kv().put("a", "2").await.unwrap_err();
        assert!(matches!(error, Error::Unknown { .. }), "{reason}: {error:?}");
        assert_eq!(fake.get(b"a").unwrap().version, 2, "{reason}");
    }
}

#[tokio::test]
async fn an_outage_before_the_session_opens_has_changed_nothing() {
    let (_fake, nodes, client) = connected().await;
    faults(&nodes, "open", repeat_n(no_leader(), 1000));
    let kv = client.kv().with_deadline(Duration::from_millis(300));
    for result in [tokio::join!(kv.put("a", "1"), kv.put("b", "1"))].into_iter().flat_map(<[_; 2]>::from) {
        assert!(matches!(&result, Err(Error::Unavailable { message }) if message.starts_with("put")), "{result:?}");
    }
    assert_eq!(calls(&nodes, "put"), 0);
}
