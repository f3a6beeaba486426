//! Locks over raw gRPC, as lock.proto specifies them: queue order, shared locks, semaphores, and
//! waits that end without a grant.

use ringfence_harness::{
    TestCluster,
    raw::{Raw, acquire, bytes, refusal, release, text, try_acquire},
    wait::within,
};
use ringfence_proto::v1::*;
use tonic::Code;

/// Opens two sessions whose TTL outlasts the test.
async fn two(node: &mut Raw) -> (u64, u64) {
    (node.open(60_000).await.unwrap(), node.open(60_000).await.unwrap())
}

#[tokio::test]
async fn claims_queue_and_are_granted_in_order() {
    let (_cluster, mut node) = TestCluster::single().await;
    let (ann, bob) = two(&mut node).await;
    let held = node.try_lock("l", ann).await.unwrap();
    assert!(held.owner && held.token > 0 && text(&held.key).starts_with("l/"));
    let again = node.try_lock("l", ann).await.unwrap();
    assert_eq!(again.token, held.token, "claiming again finds the claim");
    let refused = refusal(node.try_lock("l", bob).await);
    assert_eq!(refused, (Code::FailedPrecondition, "LOCK_HELD".into()));

    let mut lock = node.lock.clone();
    let wait = LockAcquireRequest { value: bytes("bob's"), ..acquire("l", bob) };
    let waiting = tokio::spawn(async move { lock.acquire(wait).await });
    let reported = node.until_waiting("l", 1).await;
    assert_eq!(reported.owners[0].session_id, ann);
    assert_eq!(reported.waiters[0].session_id, bob);
    assert_eq!(text(&reported.waiters[0].value), "bob's");
    let list = node.lock.list(LockListRequest::default()).await.unwrap().into_inner();
    let summary = &list.locks[0];
    assert_eq!((text(&summary.name), summary.owners, summary.waiting), ("l".into(), 1, 1));

    assert!(node.owns("l", held.token).await.unwrap());
    let give_back = release("l", ann, held.token);
    node.lock.release(give_back.clone()).await.unwrap();
    let granted = within("bob's grant", waiting).await.unwrap().unwrap().into_inner().claim.unwrap();
    assert!(granted.owner && granted.token > held.token && granted.session_id == bob);
    assert_eq!(refusal(node.lock.release(give_back).await).1, "TOKEN_STALE");
    assert!(!node.owns("l", held.token).await.unwrap());
    assert!(node.owns("l", granted.token).await.unwrap());
}

#[tokio::test]
async fn a_wait_that_is_over_leaves_nothing_behind() {
    let (_cluster, mut node) = TestCluster::single().await;
    let (ann, bob) = two(&mut node).await;
    let held = node.try_lock("l", ann).await.unwrap();
    let wait = LockAcquireRequest { wait_ms: 50, ..acquire("l", bob) };
    let refused = refusal(node.lock.acquire(wait).await);
    assert_eq!(refused, (Code::DeadlineExceeded, "WAIT_TIMEOUT".into()));
    assert_eq!(node.queue("l").await.unwrap().waiting, 0);

    // The client cancels its wait.
    let mut lock = node.lock.clone();
    let waiting = tokio::spawn(async move { lock.acquire(acquire("l", bob)).await });
    node.until_waiting("l", 1).await;
    waiting.abort();
    node.until_waiting("l", 0).await;

    // Another client force-releases the waiting claim, and then the owner's claim.
    let mut lock = node.lock.clone();
    let waiting = tokio::spawn(async move { lock.acquire(acquire("l", bob)).await });
    let claim = node.until_waiting("l", 1).await.waiters.remove(0);
    let force = LockForceReleaseRequest { name: bytes("l"), token: claim.token, reason: String::new() };
    node.lock.force_release(force).await.unwrap();
    let lost = refusal(within("the wait's end", waiting).await.unwrap());
    assert_eq!(lost, (Code::Aborted, "CLAIM_LOST".into()));
    let force = LockForceReleaseRequest { name: bytes("l"), token: held.token, reason: String::new() };
    node.lock.force_release(force).await.unwrap();
    assert!(node.queue("l").await.unwrap().owners.is_empty());
}

#[tokio::test]
async fn locks_are_shared_and_counted() {
    let (_cluster, mut node) = TestCluster::single().await;
    let mut sessions = Vec::new();
    for _ in 0..3 {
        sessions.push(node.open(60_000).await.unwrap());
    }
    let ask = |name: &str, session_id: u64, mode: LockMode, permits: u32| LockTryAcquireRequest {
        mode: mode.into(),
        permits,
        ..try_acquire(name, session_id)
    };
    node.lock.try_acquire(ask("s", sessions[0], LockMode::Shared, 0)).await.unwrap();
    node.lock.try_acquire(ask("s", sessions[1], LockMode::Shared, 0)).await.unwrap();
    let writer = node.lock.try_acquire(ask("s", sessions[2], LockMode::Exclusive, 0)).await;
    assert_eq!(refusal(writer).1, "LOCK_HELD");

    node.lock.try_acquire(ask("n", sessions[0], LockMode::Semaphore, 2)).await.unwrap();
    let mismatch = node.lock.try_acquire(ask("n", sessions[1], LockMode::Semaphore, 3)).await;
    assert_eq!(refusal(mismatch).1, "PERMITS_MISMATCH");
    node.lock.try_acquire(ask("n", sessions[1], LockMode::Semaphore, 2)).await.unwrap();
    assert_eq!(refusal(node.lock.try_acquire(ask("n", sessions[2], LockMode::Semaphore, 2)).await).1, "LOCK_HELD");
    assert_eq!(node.queue("n").await.unwrap().owners.len(), 2);
}

#[tokio::test]
async fn claims_with_large_values_are_listed_as_far_as_they_fit() {
    let (_cluster, mut node) = TestCluster::single().await;
    let session_id = node.open(60_000).await.unwrap();
    let value = bytes(&"x".repeat(64 << 10));
    let claim = |name: &str, suffix: String, mode: LockMode| LockTryAcquireRequest {
        value: value.clone(),
        suffix: suffix.into(),
        mode: mode.into(),
        ..try_acquire(name, session_id)
    };
    for index in 0..66 {
        let shared = claim("shared", index.to_string(), LockMode::Shared);
        node.lock.try_acquire(shared).await.unwrap();
        node.lock.try_acquire(claim(&format!("one/{index:02}"), String::new(), LockMode::Exclusive)).await.unwrap();
    }
    let reported = node.queue("shared").await.unwrap();
    assert!((50..66).contains(&reported.owners.len()), "{}", reported.owners.len());
    assert_eq!(reported.owner_count, 66);

    let mut names = Vec::new();
    loop {
        let after = names.last().cloned().unwrap_or_default();
        let page = LockListRequest { prefix: bytes("one/"), after, ..Default::default() };
        let page = node.lock.list(page).await.unwrap().into_inner();
        names.extend(page.locks.into_iter().map(|lock| lock.name));
        if !page.more {
            break;
        }
    }
    assert_eq!(names, (0..66).map(|index| bytes(&format!("one/{index:02}"))).collect::<Vec<_>>());
}
