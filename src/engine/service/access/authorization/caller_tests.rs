//! Tests a caller's credentials, and the way in which the log names the caller.

use std::{
    net::{IpAddr, Ipv4Addr},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use ringfence_core::{
    Caller, Claim, Command, Delete, Op, Request, SessionId, Span, Writer,
    access::{AccessChange, User},
    levels::{LEVEL_ACCESS, LEVEL_AUTHORS},
};

use super::{Origin, Principal, allow, caller};
use crate::{ServiceError, fake::*};

#[tokio::test]
async fn a_write_names_its_author_from_that_level_on() {
    let address = Ipv4Addr::new(192, 0, 2, 1);
    let origin = Origin { address: Some(address.to_ipv6_mapped().into()), ..Origin::default() };
    let connected = |name| Principal::named(name).at(origin).alias(Arc::new("zk".into()));
    let author = |user: &str| Writer { address: Some(IpAddr::V4(address)), user: user.to_owned(), is_machine: false };
    for (level, name, expected) in [
        (LEVEL_AUTHORS - 1, "alice", None),
        (LEVEL_AUTHORS, "alice", Some(author("alice"))),
        (LEVEL_AUTHORS, "", Some(author("zk"))),
    ] {
        let (_cluster, service) = service_at(level);
        let allowed = allow(service.member(), &connected(name), &mut Request::from(put("a"))).await.unwrap();
        assert_eq!(allowed.writer, expected);
    }
}

#[tokio::test]
async fn the_log_names_the_machine_token_only_at_a_level_that_knows_it() {
    let (alice, machine) = (Principal::named("alice"), Principal::of_the_machine());
    let (enforce, write) = (Command::ChangeAccess(AccessChange::Enforce(true)), put("a"));
    for (level, principal, command, expected) in [
        (LEVEL_ACCESS, &machine, &enforce, Some(Caller { is_machine: true, ..Caller::new("", 7) })),
        (LEVEL_ACCESS, &alice, &enforce, Some(Caller::new("alice", 7))),
        (LEVEL_ACCESS - 1, &machine, &enforce, None),
        (LEVEL_ACCESS - 1, &machine, &write, Some(Caller::new("", 7))),
    ] {
        let (_cluster, service) = service_at(level);
        assert_eq!(caller(service.member(), principal, command, 7), expected, "level {level}: {command:?}");
    }
}

#[tokio::test]
async fn without_enforcement_any_deletion_may_release_a_claim() {
    let (_cluster, service) = service_at(LEVEL_ACCESS);
    service.write(open(1, 60_000), None).await.unwrap();
    let key = service.claim(Claim::new("a", SessionId(1)), None).await.unwrap().key;
    let delete = Delete { release_claims: true, ..Delete::new(Span::Key(key)) };
    service.write(txn([Op::Delete(delete)]), None).await.unwrap();
}

#[tokio::test]
async fn a_login_is_proven_once_for_each_revision_of_the_rules() {
    let (cluster, _service) = service_at(LEVEL_ACCESS);
    let proofs = Arc::new(AtomicUsize::new(0));
    let counted = proofs.clone();
    let proof = move |record: &[u8]| {
        counted.fetch_add(1, Ordering::Relaxed);
        record == b"first"
    };
    let alice = Principal::proven("alice", u64::MAX, Box::new(proof));
    let is_identified = || !matches!(alice.check(&cluster.fake.replica), Err(ServiceError::Unidentified(_)));
    assert!(!is_identified(), "a cluster without rules has no such user");
    for (password, is_right) in [("first", true), ("second", false)] {
        let user = User { name: "alice".to_owned(), password: password.into(), roles: Vec::new() };
        cluster.apply([Command::ChangeAccess(AccessChange::PutUser(user))]);
        assert_eq!([is_identified(), is_identified()], [is_right; 2]);
        assert_eq!(proofs.swap(0, Ordering::Relaxed), 1);
    }
}
