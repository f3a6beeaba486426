//! Tests which writes a leader accepts when its state is nearly full.

use bytes::Bytes;
use futures::future::join_all;
use ringfence_core::{
    Claim, Command, Compare, Delete, Mode, Op, OpenSession, Put, Relation, Request, RequestId, SessionId, Span, Target,
    Txn,
};
use tokio::{sync::oneshot, task::yield_now};

use super::*;
use crate::proposer::{
    fake::{FakeCluster, ME, bounded},
    group::{Group, Origin},
};

const BOUND: u64 = 1 << 20;
const VALUE_BYTES: usize = 1 << 14;

fn op(key: &str, value_bytes: usize) -> Op {
    Op::Put(Put::new(Bytes::copy_from_slice(key.as_bytes()), vec![b'v'; value_bytes]))
}

fn put(key: &str, value_bytes: usize) -> Request {
    txn(vec![op(key, value_bytes)])
}

fn txn(then: Vec<Op>) -> Request {
    Command::Txn(Txn { then, ..Txn::default() }).into()
}

fn delete(key: &str) -> Op {
    Op::Delete(Delete::new(Span::Key(Bytes::copy_from_slice(key.as_bytes()))))
}

fn claim(name: &str) -> Request {
    let claim = Claim {
        name: Bytes::copy_from_slice(name.as_bytes()),
        session: SessionId(7),
        suffix: Bytes::new(),
        mode: Mode::Exclusive,
        value: vec![b'v'; VALUE_BYTES].into(),
        attempt: 1,
        call: 0,
        only_if_free: false,
    };
    Command::Claim(claim).into()
}

fn is_full<T: std::fmt::Debug>(answer: &Result<T, WriteError>) -> bool {
    matches!(answer, Err(WriteError::StateFull { limit: BOUND, .. }))
}

/// Returns a leader whose state is full, and the number of its keys, which are named `0`, `1` and
/// so on.
async fn full() -> (FakeCluster, usize) {
    let cluster = bounded(ME, 1 << 20, StateBound::new(1, Some(BOUND), 0));
    let open = Command::OpenSession(OpenSession::new(SessionId(7), 10_000, ""));
    cluster.proposer.propose_one(open.into()).await.unwrap().unwrap();
    for key in 0.. {
        let answer = cluster.proposer.propose_one(put(&key.to_string(), VALUE_BYTES)).await;
        if answer.is_err() {
            assert!(is_full(&answer), "{answer:?}");
            return (cluster, key);
        }
    }
    unreachable!("the state never gets full");
}

#[tokio::test]
async fn a_full_state_refuses_only_writes_that_grow_it() {
    let (cluster, keys) = full().await;
    let ask = async |request: Request| cluster.proposer.propose_one(request).await;
    assert!(keys > 40 && cluster.fake.replica.memory().total() <= BOUND);
    let entries = cluster.fake.batches().len();
    assert!(is_full(&ask(put("new", VALUE_BYTES)).await));
    assert_eq!(cluster.fake.batches().len(), entries, "a refused write never reaches the log");

    ask(put("0", VALUE_BYTES)).await.unwrap().unwrap();
    ask(txn(vec![delete("0"), op("new", VALUE_BYTES)])).await.unwrap().unwrap();
    assert!(is_full(&ask(txn(vec![op("0", VALUE_BYTES), delete("no such key")])).await));
    let compare = Compare::new("1".into(), Relation::Equal, Target::Version(0));
    let if_absent = Txn { compare: vec![compare], then: vec![op("1", 2 * VALUE_BYTES)], otherwise: Vec::new() };
    ask(Command::Txn(if_absent).into()).await.unwrap().unwrap();

    ask(txn(vec![delete("2")])).await.unwrap().unwrap();
    ask(put("again", VALUE_BYTES)).await.unwrap().unwrap();
}

#[tokio::test]
async fn locks_work_in_a_full_state_up_to_a_higher_limit() {
    let (cluster, _) = full().await;
    let mut claims = 0;
    let refused = loop {
        match cluster.proposer.propose_one(claim(&format!("lock{claims}"))).await {
            Ok(reply) => drop(reply.unwrap()),
            refused => break refused,
        }
        claims += 1;
    };
    assert!(claims > 2 && is_full(&refused), "{claims}: {refused:?}");
    assert!(cluster.fake.replica.memory().total() <= BOUND + BOUND / 8);
    assert_eq!(cluster.proposer.renew(vec![SessionId(7)], 0).await, Ok(Ok(vec![Some(10_000)])));
    cluster.proposer.propose_one(Command::CloseSession { id: SessionId(7) }.into()).await.unwrap().unwrap();
    cluster.proposer.propose_one(claim("lock")).await.unwrap().unwrap_err();
}

#[tokio::test]
async fn concurrent_writers_do_not_exceed_the_limit_together() {
    let cluster = bounded(ME, 0, StateBound::new(1, Some(BOUND), 0));
    let asked: Vec<_> = (0..1000)
        .map(|key| {
            let proposer = cluster.proposer.clone();
            tokio::spawn(async move { proposer.propose_one(put(&key.to_string(), VALUE_BYTES)).await })
        })
        .collect();
    for _ in 0..100 {
        yield_now().await;
    }
    cluster.fake.proposal_permits.add_permits(1 << 20);
    let answers = join_all(asked).await;
    let done = answers.iter().filter(|answer| matches!(answer, Ok(Ok(Ok(_))))).count();
    let memory = cluster.fake.replica.memory().total();
    assert!(done > 40 && memory <= BOUND && memory > BOUND / 2, "{done} done, {memory} bytes");
}

#[tokio::test]
async fn a_retry_of_an_applied_write_gets_its_reply_in_a_full_state() {
    let (cluster, _) = full().await;
    let id = Some(RequestId { session: SessionId(7), sequence: 1 });
    let write = Request { id, ..put("0", 1) };
    let first = cluster.proposer.propose_one(write.clone()).await.unwrap().unwrap();
    cluster.proposer.propose_one(txn(vec![delete("0")])).await.unwrap().unwrap();
    while cluster.proposer.propose_one(put(&cluster.fake.replica.revision().to_string(), 100)).await.is_ok() {}
    assert_eq!(cluster.proposer.propose_one(write).await, Ok(Ok(first)));
}

#[tokio::test]
async fn forwarded_requests_each_get_their_own_state_full_refusal() {
    let (cluster, _) = full().await;
    let forwarded =
        vec![put("new", VALUE_BYTES), txn(vec![delete("0")]), put("new", VALUE_BYTES), put("newer", 1 << 15)];
    let replies = cluster.proposer.propose_here(forwarded).await.unwrap();
    assert_eq!(replies.iter().map(Result::is_ok).collect::<Vec<_>>(), [false, true, true, false]);
    assert!(replies[0].as_ref().unwrap_err().to_string().starts_with("the state's memory is "), "{replies:?}");
    for (origin, told) in [(Origin::Members, false), (Origin::ANONYMOUS, true)] {
        let (answer, receiver) = oneshot::channel();
        Group::new(vec![put("new", 0)], origin, PATIENCE, answer).answer(Ok(vec![replies[0].clone()]));
        assert_eq!(is_full(&receiver.await.unwrap()), told);
    }
}

#[tokio::test]
async fn unlocks_have_a_bounded_reserve_above_a_lowered_bound() {
    let (cluster, _) = full().await;
    let raise = Command::RaiseLevel { level: ringfence_core::levels::LEVEL_NEWEST };
    cluster.fake.apply(&Entry { requests: vec![raise.into()], ..Entry::default() });
    let quota = Quota::new(cluster.fake.replica.clone(), StateBound::new(1, Some(BOUND / 2), 0));
    let unlock = |note: &usize| {
        let (compare, then) = (vec![lock_writes::mark("0".into())], vec![op(&format!("note{note}"), VALUE_BYTES)]);
        let requests = quota.admit(vec![Command::Txn(Txn { compare, then, ..Txn::default() }).into()]).requests;
        !cluster.fake.apply(&Entry { requests, ..Entry::default() }).is_empty()
    };
    let unlocks = (0..100).take_while(unlock).count();
    assert!((10..=16).contains(&unlocks), "{unlocks}");
}
