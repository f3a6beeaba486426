//! Tests of the lanes that etcd's releases take.

use std::time::Duration;

use bytes::Bytes;
use ringfence_core::{
    Claim, Command, Delete, Entry, Mode, Op, OpenSession, Put, Reply, Request, SessionId, Span, Txn, levels::LEVEL_ETCD,
};
use tokio::time::sleep;

use crate::proposer::fake::{FakeCluster, ME, fake_cluster};

fn txn(op: Op) -> Request {
    Command::Txn(Txn { then: vec![op], ..Txn::default() }).into()
}

fn delete(key: Bytes) -> Request {
    txn(Op::Delete(Delete { release_claims: true, ..Delete::new(Span::Key(key)) }))
}

fn claim(name: &'static str, session: u64) -> Request {
    let (name, session, suffix, value) = (name.into(), SessionId(session), Bytes::new(), Bytes::new());
    Command::Claim(Claim {
        name,
        session,
        suffix,
        mode: Mode::Exclusive,
        value,
        attempt: 1,
        call: 0,
        only_if_free: false,
    })
    .into()
}

/// Takes a lock, and returns the owner's key.
fn held_key(cluster: &FakeCluster) -> Bytes {
    let open = |id| Command::OpenSession(OpenSession::new(SessionId(id), 10_000, "")).into();
    let requests = vec![Command::RaiseLevel { level: LEVEL_ETCD }.into(), open(7), claim("held", 7)];
    let replies = cluster.fake.apply(&Entry { requests, ..Entry::default() });
    let Ok(Reply::Claimed(owner)) = &replies[2] else { panic!("{replies:?}") };
    owner.key.clone()
}

/// Proposes the requests one by one, without waiting for their answers.
async fn send(cluster: &FakeCluster, requests: impl IntoIterator<Item = Request>) {
    for request in requests {
        let proposer = cluster.proposer.clone();
        tokio::spawn(async move { proposer.propose_one(request).await });
        sleep(Duration::from_millis(60)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_release_waits_with_the_claims_and_never_with_puts() {
    let cluster = fake_cluster(ME, 0);
    let release = delete(held_key(&cluster));
    let (put, other) = (txn(Op::Put(Put::new("key", ""))), delete("key".into()));
    // The first two requests are overdue, so that the others queue.
    let busy = [claim("a", 7), put.clone()];
    send(&cluster, busy.into_iter().chain([release.clone(), other.clone(), claim("b", 7), put.clone()])).await;
    cluster.fake.proposal_permits.add_permits(100);
    sleep(Duration::from_millis(100)).await;
    let entries: Vec<_> = cluster.fake.entries.lock().iter().map(|entry| entry.requests.clone()).collect();
    assert!(entries.contains(&vec![release, claim("b", 7)]) && entries.contains(&vec![other, put]), "{entries:?}");
}
