//! Tests what a user may do with another user's lease.

use bytes::Bytes;
use ringfence_core::{
    Claim, Command, Mode, Op, OpenSession, Put, PutClaim, Refusal, RequestId, SessionId, SessionKind, Txn, Which,
    access::AccessChange,
};

use super::{Principal, SessionIds, SessionTerm};
use crate::{Freshness, Service, ServiceError, fake::*};

const LEASE: SessionId = SessionId(77);

/// Enforces rules under which alice may use `a/`, bob may use `b/`, and carol may use both
/// prefixes. The user root may use all keys, and anonymous clients may use `free/`.
fn users() -> (FakeCluster, impl Fn(&str) -> Service) {
    let (cluster, by) = enforcing(vec![rule("a/", "rwl")]);
    let rules = [
        ("bob", vec![rule("b/", "rwl")]),
        ("carol", vec![rule("a/", "rwl"), rule("b/", "rwl")]),
        ("", vec![rule("free/", "rwl")]),
    ];
    for (name, rules) in rules {
        let of = format!("role of {name}");
        cluster.apply([role(&of, rules), user(name, &of)]);
    }
    (cluster, by)
}

async fn grant(by: &Service) {
    let lease = OpenSession { kind: SessionKind::Lease, ..OpenSession::new(LEASE, 60_000, "a lease") };
    by.write(Command::OpenSession(lease), None).await.unwrap();
}

fn bound(key: &'static str) -> Put {
    Put { session: Some(LEASE), ..Put::new(key, "v") }
}

fn claim(name: &'static str) -> Claim {
    Claim { mode: Mode::Shared, ..Claim::new(name, LEASE) }
}

fn is_foreign<T: std::fmt::Debug>(answer: Result<T, ServiceError>) {
    assert!(matches!(answer, Err(ServiceError::Refused(Refusal::SessionForeign(LEASE)))), "{answer:?}");
}

/// Returns each kind of request that can name a session.
fn requests() -> Vec<(Command, Option<RequestId>)> {
    let otherwise = vec![Op::Put(bound("b/x"))];
    let nested = Txn { otherwise: vec![Op::Txn(Txn { otherwise, ..Txn::default() })], ..Txn::default() };
    let token = Which::Token(1);
    let commands = vec![
        txn(vec![Op::Put(bound("b/x"))]),
        txn(vec![Op::Put(Put::new("b/y", "v")), Op::Put(Put { sequential: true, ..bound("b/x") })]),
        txn(vec![Op::Put(Put { claim: PutClaim::Join, ..bound("b/l/4d") })]),
        Command::Txn(nested),
        Command::Claim(claim("b/l")),
        Command::Release { name: "b/l".into(), session: LEASE, which: token },
        Command::Proclaim { name: "b/l".into(), session: LEASE, token: 1, value: Bytes::new() },
        Command::CloseSession { id: LEASE },
    ];
    let numbered = [txn(vec![Op::Put(Put::new("b/x", "v"))]), Command::SetPermits { name: "b/l".into(), permits: 2 }];
    let id = Some(RequestId { session: LEASE, sequence: 1 });
    commands.into_iter().map(|command| (command, None)).chain(numbered.map(|command| (command, id))).collect()
}

#[tokio::test]
async fn another_user_cannot_keep_the_owner_from_renewing_its_lease() {
    let (cluster, by) = users();
    let (alice, bob, carol, root) = (by("alice"), by("bob"), by("carol"), by("root"));
    grant(&alice).await;
    // As in etcd, other users may use a lease that has no keys. But they may not bind keys that
    // would stop the owner from renewing it.
    for put in [bound("b/x"), Put { sequential: true, ..bound("b/x") }] {
        is_foreign(carol.write(txn(vec![Op::Put(put)]), None).await);
    }
    is_foreign(carol.claim(claim("b/l"), None).await);
    carol.write(txn(vec![Op::Put(bound("a/of-carol"))]), None).await.unwrap();
    alice.write(txn(vec![Op::Put(bound("a/service"))]), None).await.unwrap();

    let entries = cluster.fake.entries.lock().len();
    for (command, id) in requests() {
        is_foreign(bob.write(command, id).await);
    }
    is_foreign(bob.claim(claim("b/l"), None).await);
    is_foreign(bob.renew(vec![LEASE]).await);
    assert_eq!(cluster.fake.entries.lock().len(), entries, "no refused write reached the log");
    assert_eq!(alice.renew(vec![LEASE]).await.unwrap(), [Some(60_000)]);
    assert_eq!(carol.renew(vec![LEASE]).await.unwrap(), [Some(60_000)]);
    // An admin may bind any key.
    root.write(txn(vec![Op::Put(bound("b/x"))]), None).await.unwrap();
}

#[tokio::test]
async fn anonymous_clients_cannot_act_for_a_users_lease() {
    let (cluster, by) = users();
    let (alice, nobody) = (by("alice"), by(""));
    grant(&alice).await;
    let entries = cluster.fake.entries.lock().len();
    is_foreign(nobody.renew(vec![LEASE]).await);
    is_foreign(nobody.write(Command::CloseSession { id: LEASE }, None).await);
    is_foreign(nobody.write(txn(vec![Op::Put(bound("free/x"))]), None).await);
    cluster.apply([Command::ChangeAccess(AccessChange::DeleteUser(String::new()))]);
    let anonymous = |error| assert!(matches!(error, ServiceError::Forbidden { principal, .. } if principal.is_empty()));
    anonymous(nobody.renew(vec![LEASE]).await.unwrap_err());
    anonymous(nobody.write(Command::CloseSession { id: LEASE }, None).await.unwrap_err());
    anonymous(nobody.read(&SessionTerm(LEASE), Freshness::Linearizable).await.unwrap_err());
    assert_eq!(cluster.fake.entries.lock().len(), entries + 1, "no refused write reached the log");
    alice.write(Command::CloseSession { id: LEASE }, None).await.unwrap();
}

#[tokio::test]
async fn anonymous_clients_can_have_leases_if_their_role_allows_it() {
    let (_cluster, by) = users();
    let nobody = by("");
    grant(&nobody).await;
    nobody.write(txn(vec![Op::Put(bound("free/x"))]), None).await.unwrap();
    assert_eq!(nobody.renew(vec![LEASE]).await.unwrap(), [Some(60_000)]);
    is_foreign(by("alice").write(txn(vec![Op::Put(bound("a/x"))]), None).await);
    nobody.write(Command::CloseSession { id: LEASE }, None).await.unwrap();
}

#[tokio::test]
async fn a_leases_ttl_needs_a_login_and_its_keys_need_read_permission() {
    let (_cluster, by) = users();
    let (alice, bob) = (by("alice"), by("bob"));
    grant(&alice).await;
    alice.write(txn(vec![Op::Put(bound("a/x"))]), None).await.unwrap();
    let fresh = Freshness::Linearizable;
    assert_eq!(bob.read(&SessionTerm(LEASE), fresh).await.unwrap().0.ttl_ms, 60_000);
    assert_eq!(bob.read(&SessionIds { after: 0, limit: 10 }, fresh).await.unwrap().0, [LEASE]);
    assert_eq!(alice.session(LEASE, fresh).await.unwrap().0.keys, ["a/x"]);
    let refused = bob.session(LEASE, fresh).await.unwrap_err();
    assert!(matches!(refused, ServiceError::Forbidden { .. }) && !refused.to_string().contains("a/x"), "{refused}");
    let all = by("root").session(LEASE, fresh).await.unwrap().0.keys;
    assert_eq!(all, ["a/x"]);
}

/// The lease may have a new key that this member hasn't applied yet, so the member must catch up
/// before it checks the caller's permissions.
#[tokio::test]
async fn using_another_users_lease_needs_a_linearizable_read() {
    let (cluster, by) = users();
    grant(&by("alice")).await;
    let rounds = || *cluster.fake.read_rounds.lock();
    let before = rounds();
    by("alice").write(txn(vec![Op::Put(bound("a/x"))]), None).await.unwrap();
    by("alice").write(txn(vec![Op::Put(Put::new("a/y", "v"))]), None).await.unwrap();
    assert_eq!(rounds(), before, "the caller's own lease needs no read round");
    by("carol").write(txn(vec![Op::Put(bound("a/z"))]), None).await.unwrap();
    assert!(rounds() > before);
}

#[tokio::test]
async fn a_deleted_user_cannot_renew_its_sessions() {
    let (cluster, by) = users();
    let carol = by("").for_principal(Principal::proven("carol", u64::MAX, Box::new(|_| true)));
    let id = carol.open_session(10_000, String::new(), None).await.unwrap();
    assert_eq!(carol.renew(vec![id]).await.unwrap(), [Some(10_000)]);
    cluster.apply([Command::ChangeAccess(AccessChange::DeleteUser("carol".to_owned()))]);
    let refused = carol.renew(vec![id]).await;
    assert!(matches!(refused, Err(ServiceError::Unidentified(_))), "{refused:?}");
}

#[tokio::test]
async fn an_expired_login_gives_up_only_its_own_users_claims_and_sessions() {
    let (cluster, by) = users();
    let expired = |name: &str, knows_password| {
        by("").for_principal(Principal::proven(name, 1, Box::new(move |_| knows_password)))
    };
    let is_refused = async |caller: Service, command: Command| {
        let answer = caller.write(command, None).await;
        assert!(matches!(answer, Err(ServiceError::Unidentified(_))), "{answer:?}");
    };
    grant(&by("alice")).await;
    let token = by("alice").claim(claim("a/l"), None).await.unwrap().token;
    is_refused(expired("alice", true), Command::Claim(claim("a/other"))).await;
    let release = Command::Release { name: "a/l".into(), session: LEASE, which: Which::Token(token) };
    for command in [release, Command::CloseSession { id: LEASE }] {
        for caller in [expired("root", true), expired("carol", true), expired("alice", false)] {
            is_refused(caller, command.clone()).await;
        }
        expired("alice", true).write(command, None).await.unwrap();
    }
    grant(&by("alice")).await;
    cluster.apply([Command::ChangeAccess(AccessChange::DeleteUser("alice".to_owned()))]);
    is_refused(expired("alice", true), Command::CloseSession { id: LEASE }).await;
}
