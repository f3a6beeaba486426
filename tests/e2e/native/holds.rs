//! `Lock.Hold`, and the news of claims in the answers to renewals.

use std::time::Duration;

use futures::future::join_all;
use ringfence_harness::{
    TestCluster,
    raw::{Raw, acquire, bytes, refusal},
    wait::{until, within},
};
use ringfence_proto::v1::{
    ClaimsReport, ElectionLeaderRequest, ElectionProclaimRequest, HoldLoss, HoldState, LockForceReleaseRequest,
    LockHoldRequest, LockHoldResponse, LockMode, SessionCloseRequest, SessionRenewRequest,
};
use tokio::time::timeout;
use tonic::{Code, Request};

use crate::common::roles_on;

const HOUR_MS: u64 = 3_600_000;

fn first(name: &str, holder_id: u64) -> LockHoldRequest {
    LockHoldRequest { name: name.into(), holder_id, ttl_ms: HOUR_MS, ..Default::default() }
}

/// The call that follows this answer, and waits for news.
fn next(name: &str, answer: &LockHoldResponse) -> LockHoldRequest {
    LockHoldRequest { token: answer.token, state: answer.state, ..first(name, answer.holder_id) }
}

async fn hold(raw: &Raw, request: LockHoldRequest) -> LockHoldResponse {
    until("an answer", async || raw.clone().lock.hold(request.clone()).await).await.into_inner()
}

async fn force_release(raw: &Raw, name: &str, token: u64) {
    let request = LockForceReleaseRequest { name: bytes(name), token, reason: String::new() };
    raw.clone().lock.force_release(request).await.unwrap();
}

async fn close(raw: &Raw, session_id: u64) {
    raw.clone().session.close(SessionCloseRequest { session_id, outcome: None }).await.unwrap();
}

#[tokio::test]
async fn holders_share_a_queue_with_other_callers_and_learn_of_the_grant_and_the_loss() {
    let (_cluster, mut raw) = TestCluster::single().await;
    let terminal = hold(&raw, LockHoldRequest { name: "demo".into(), ..Default::default() }).await;
    assert_eq!((terminal.state(), terminal.valid_ms), (HoldState::Held, 9900));

    let session = raw.open(HOUR_MS).await.unwrap();
    raw.try_lock("l", session).await.unwrap();
    let waiting = hold(&raw, first("l", 7)).await;
    assert_eq!((waiting.state(), waiting.valid_ms), (HoldState::Waiting, 0));
    assert_eq!(hold(&raw, LockHoldRequest { wait_ms: 1, ..next("l", &waiting) }).await.state(), HoldState::Waiting);

    // The lease is the session's, whatever a later call asks for.
    let longer = LockHoldRequest { ttl_ms: 2 * HOUR_MS, ..next("l", &waiting) };
    let held = tokio::join!(until_news(&raw, longer), close(&raw, session)).0;
    assert_eq!((held.state(), held.token, held.valid_ms), (HoldState::Held, waiting.token, HOUR_MS / 100 * 99));
    assert!(raw.owns("l", held.token).await.unwrap());

    let lost = tokio::join!(until_news(&raw, next("l", &held)), force_release(&raw, "l", held.token)).0;
    assert_eq!((lost.state(), lost.reason(), lost.valid_ms), (HoldState::Lost, HoldLoss::Released, 0));
    assert_eq!(hold(&raw, next("l", &lost)).await.state(), HoldState::Lost);
    assert_eq!(raw.queue("l").await.unwrap().owner_count, 0, "a lost holder doesn't queue again");
}

async fn until_news(raw: &Raw, request: LockHoldRequest) -> LockHoldResponse {
    loop {
        let answer = hold(raw, request.clone()).await;
        if answer.state != request.state {
            return answer;
        }
    }
}

#[tokio::test]
async fn doubled_cancelled_and_late_calls_cost_no_place_and_give_no_second_holder() {
    let cluster = TestCluster::of(TestCluster::steady(3)).await;
    let members: Vec<Raw> = cluster.ids().into_iter().map(|id| cluster.raw(id)).collect();
    let mut raw = members[0].clone();
    let owner = hold(&raw, first("l", 1)).await;
    let copies = join_all(members.iter().map(|member| hold(member, first("l", 2)))).await;
    let waiting = copies[0];
    assert!(copies.iter().all(|copy| (copy.token, copy.state()) == (waiting.token, HoldState::Waiting)));
    for mut member in members.clone() {
        timeout(Duration::from_millis(50), member.lock.hold(next("l", &waiting))).await.unwrap_err();
    }
    let gives_up = ringfence_proto::v1::LockAcquireRequest { wait_ms: 1, attempt: 9, ..acquire("l", 2) };
    raw.lock.acquire(gives_up).await.unwrap_err();
    assert_eq!(raw.queue("l").await.unwrap().waiters[0].token, waiting.token);

    close(&raw, 1).await;
    assert_eq!(hold(&members[1], next("l", &owner)).await.reason(), HoldLoss::SessionEnded);
    // A late first call opens the session again, with a claim that isn't the old one.
    let late = hold(&raw, first("l", 1)).await;
    assert!(late.token > waiting.token && late.state() == HoldState::Waiting);
    for member in &members {
        assert_eq!(hold(member, next("l", &owner)).await.state(), HoldState::Lost);
        assert_eq!(hold(member, next("l", &waiting)).await.state(), HoldState::Held);
    }
}

#[tokio::test]
async fn a_follower_that_lags_judges_by_the_newest_state() {
    let cluster = TestCluster::of(TestCluster::steady(3)).await;
    let (leader, id) = (cluster.raw(cluster.leader().await), cluster.follower().await);
    let follower = cluster.raw(id);
    let mut before = hold(&leader, first("l", 1)).await;
    for holder_id in 2..6 {
        cluster.node(id).pause().await.unwrap();
        force_release(&leader, "l", before.token).await;
        let after = hold(&leader, first("l", holder_id)).await;
        let at_once = |answer| hold(&follower, LockHoldRequest { state: 0, ..next("l", answer) });
        let (old, new, resumed) = tokio::join!(at_once(&before), at_once(&after), cluster.node(id).resume());
        resumed.unwrap();
        assert_eq!((old.state(), new.state()), (HoldState::Lost, HoldState::Held));
        before = after;
    }
}

#[tokio::test]
async fn a_call_that_contradicts_its_hold_is_refused_with_the_field_and_changes_nothing() {
    let (_cluster, mut raw) = TestCluster::single().await;
    let semaphore = LockMode::Semaphore.into();
    let own = LockHoldRequest { value: bytes("v"), owner: "me".into(), mode: semaphore, permits: 2, ..first("l", 7) };
    let token = hold(&raw, own.clone()).await.token;
    let before = raw.list("").await.unwrap().kvs;
    let changes = [
        ("name", LockHoldRequest { name: "other".into(), ..own.clone() }),
        ("mode", LockHoldRequest { mode: LockMode::Shared.into(), permits: 0, ..own.clone() }),
        ("permits", LockHoldRequest { permits: 3, ..own.clone() }),
        ("value", LockHoldRequest { value: bytes("w"), ..own.clone() }),
    ];
    let with_token = changes.clone().map(|(field, request)| (field, LockHoldRequest { token, ..request }));
    let invalid = [
        ("owner", LockHoldRequest { owner: "you".into(), ..own.clone() }),
        ("owner", LockHoldRequest { owner: "x".repeat(257), ..first("m", 8) }),
        ("name", first("", 8)),
        ("name", first("a\nb", 8)),
        ("holder_id", first("m", u64::MAX)),
        ("holder_id", LockHoldRequest { token, ..first("l", 0) }),
        ("token", LockHoldRequest { state: HoldState::Held.into(), ..own.clone() }),
        ("state", LockHoldRequest { state: 9, token, ..own.clone() }),
        ("ttl_ms", LockHoldRequest { ttl_ms: 1, ..first("m", 8) }),
        ("wait_ms", LockHoldRequest { wait_ms: u64::MAX, ..first("m", 8) }),
        ("permits", LockHoldRequest { mode: semaphore, ..first("m", 8) }),
    ];
    for (field, request) in changes.into_iter().chain(with_token).chain(invalid) {
        let status = raw.lock.hold(request).await.unwrap_err();
        assert!(status.code() == Code::InvalidArgument && status.message().contains(field), "{field}: {status:?}");
    }
    assert_eq!(raw.list("").await.unwrap().kvs, before);
}

#[tokio::test]
async fn a_holder_with_a_value_leads_and_may_proclaim_another() {
    let (_cluster, mut raw) = TestCluster::single().await;
    let request = LockHoldRequest { value: bytes("first"), ..first("e", 7) };
    let token = hold(&raw, request.clone()).await.token;
    let leader = raw.election.leader(ElectionLeaderRequest { name: bytes("e"), ..Default::default() }).await.unwrap();
    assert_eq!(leader.into_inner().leader.unwrap().value, "first");
    let proclaim = ElectionProclaimRequest { name: bytes("e"), session_id: 7, token, value: bytes("second") };
    raw.election.proclaim(proclaim).await.unwrap();
    assert_eq!(hold(&raw, LockHoldRequest { token, ..request }).await.state(), HoldState::Held);
}

#[tokio::test]
async fn a_holder_needs_the_right_to_lock_and_outlives_its_password() {
    let (cluster, raw) = TestCluster::single().await;
    let admin = roles_on(&cluster, &[("bob", &["--lock", "l"]), ("eve", &["--lock", "l"])]).await;
    let access = cluster.client().await.access();
    let login = async |user| access.login(user, "secret", Duration::ZERO).await.unwrap();
    let (bob, eve) = (login("bob").await, login("eve").await);
    let ask = async |token: &str, request| {
        let mut request = Request::new(request);
        request.metadata_mut().insert("authorization", format!("Bearer {token}").parse().unwrap());
        within("an answer", raw.clone().lock.hold(request)).await.map(tonic::Response::into_inner)
    };
    assert_eq!(refusal(ask(&bob, first("other", 7)).await).1, "FORBIDDEN");
    let again = LockHoldRequest { token: ask(&bob, first("l", 7)).await.unwrap().token, ..first("l", 7) };
    for request in [first("l", 7), again.clone()] {
        assert_eq!(refusal(ask(&eve, request).await).1, "SESSION_FOREIGN");
    }
    let file = crate::common::write_file(cluster.directory(), "new", "another");
    admin.text(&["user", "password", "bob", "--password-file", &file]).await;
    assert_eq!(refusal(ask(&bob, first("l", 8)).await).1, "UNIDENTIFIED");
    assert_eq!(ask(&bob, again.clone()).await.unwrap().state(), HoldState::Held);
    admin.text(&["role", "put", "bob", "--lock", "other"]).await;
    ask(&bob, again.clone()).await.unwrap_err();
    let held = LockHoldRequest { state: HoldState::Held.into(), wait_ms: 1, ..again.clone() };
    assert_eq!(ask(&bob, held).await.unwrap().state(), HoldState::Held, "a held lock stays held");

    let waiting = ask(&eve, first("l", 9)).await.unwrap();
    let revoked = async {
        admin.text(&["role", "put", "eve", "--lock", "other"]).await;
        admin.text(&["lock", "release", "l", "--force", "--token", &again.token.to_string()]).await;
    };
    let waits = async {
        loop {
            match ask(&eve, next("l", &waiting)).await {
                Ok(answer) if answer.state() == HoldState::Waiting => {}
                ended => return ended,
            }
        }
    };
    assert_eq!(refusal(tokio::join!(waits, revoked).0).1, "FORBIDDEN");
}

#[tokio::test]
async fn a_renewal_lists_its_sessions_claims() {
    let cluster = TestCluster::of(TestCluster::steady(3)).await;
    let (leader, follower) = (cluster.raw(cluster.leader().await), cluster.raw(cluster.follower().await));
    let [a, b, c] =
        [hold(&leader, first("l", 1)).await, hold(&leader, first("l", 2)).await, hold(&leader, first("l", 3)).await];
    force_release(&leader, "l", a.token).await;
    for member in [leader, follower] {
        let renewals = until("the news", async || {
            let request = SessionRenewRequest { session_ids: vec![1, 2, 3, 4], request: 0 };
            let renewals = member.clone().session.renew_once(request).await.unwrap().into_inner().renewals;
            renewals.iter().all(|it| it.claims() == ClaimsReport::Complete).then_some(renewals).ok_or(())
        });
        let news = Vec::from_iter(renewals.await.into_iter().map(|it| (it.alive, it.held_tokens, it.waiting_tokens)));
        let expected = [
            (true, vec![], vec![]),
            (true, vec![b.token], vec![]),
            (true, vec![], vec![c.token]),
            (false, vec![], vec![]),
        ];
        assert_eq!(news, expected);
    }
}
