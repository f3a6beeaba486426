//! Generates random commands of feature level 2, mixed with those of level 1.

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use ringfence_core::access::{AccessChange, Rights, Role, Rule, User};
use ringfence_core::query::{Filter, Range, Select, Sort};
use ringfence_core::{
    Caller, Command, Compare, Delete, Entry, Op, OpenSession, Put, PutClaim, Relation, Request, RequestId, SessionId,
    SessionKind, Span, Target, Txn,
};

use crate::generate::{self, number};

/// The keys to use. Some keys are prefixes of others, and some are below the lock names that
/// [`generate`] uses.
const KEYS: [&str; 8] = ["a", "a-b", "a/b", "b", "lock/1", "lock/2", "lock/x/1", "/n//2"];

fn key() -> impl Strategy<Value = Bytes> {
    prop::sample::select(&KEYS[..]).prop_map(Bytes::from)
}

fn value() -> impl Strategy<Value = Bytes> {
    prop::sample::select(&["", "1", "2", "30"][..]).prop_map(Bytes::from)
}

fn span() -> impl Strategy<Value = Span> {
    prop_oneof![
        4 => key().prop_map(Span::Key),
        2 => (key(), key()).prop_map(|(start, end)| Span::Between { start, end }),
        2 => key().prop_map(|key| Span::Prefix(key.slice(..key.len().min(2)))),
        1 => Just(Span::Prefix(Bytes::from("lock/"))),
        1 => key().prop_map(Span::From),
    ]
}

fn bounds() -> impl Strategy<Value = (u64, u64)> {
    prop_oneof![3 => Just((0, u64::MAX)), 1 => (number(20), number(20))]
}

pub fn range() -> impl Strategy<Value = Range> {
    let sorts = [Sort::Key, Sort::Version, Sort::CreateRevision, Sort::ModRevision, Sort::Value];
    let limit = prop_oneof![Just(usize::MAX), Just(10_000), 1..4_usize];
    (span(), prop::sample::select(sorts.to_vec()), bounds(), bounds(), limit, any::<[bool; 4]>()).prop_map(
        |(span, sort, create_revision, mod_revision, limit, [keys_only, count_only, descending, whole])| {
            let filter = Filter { create_revision, mod_revision };
            let limit = if whole { limit } else { limit.min(10_000) };
            Range { limit, keys_only, count_only, descending, sort, filter, whole, ..Range::new(Select::Span(span)) }
        },
    )
}

fn put() -> impl Strategy<Value = Put> {
    let session = prop::option::of((1..4_u64).prop_map(SessionId));
    let claim = prop::sample::select(&[PutClaim::Refuse, PutClaim::Change, PutClaim::Join][..]);
    let keeps = (prop::bool::weighted(0.1), prop::bool::weighted(0.1), prop::bool::weighted(0.1));
    (key(), value(), session, claim, keeps, any::<bool>(), prop::bool::weighted(0.05)).prop_map(
        |(key, value, session, claim, (keep_value, keep_session, anew), prev, sequential)| {
            let value = if keep_value { Bytes::new() } else { value };
            let session = session.filter(|_| !keep_session);
            // Keep most puts valid, but let an occasional invalid one through, to test refusals.
            let may_join = session.is_some() && key.contains(&b'/') && !sequential && !prev;
            let claim = if claim == PutClaim::Join && !may_join { PutClaim::Change } else { claim };
            let claim = if sequential { PutClaim::Refuse } else { claim };
            let claim = if anew { PutClaim::Refuse } else { claim };
            Put { session, sequential, prev, keep_value, keep_session, claim, anew, ..Put::new(key, value) }
        },
    )
}

fn compare() -> impl Strategy<Value = Compare> {
    let relations = [Relation::Equal, Relation::NotEqual, Relation::Less, Relation::Greater];
    let target = prop_oneof![
        value().prop_map(Target::Value),
        number(20).prop_map(Target::CreateRevision),
        number(20).prop_map(Target::ModRevision),
        number(3).prop_map(Target::Version),
        number(3).prop_map(Target::Session),
    ];
    (span(), prop::sample::select(relations.to_vec()), target, any::<bool>()).prop_map(
        |(span, relation, target, value_required)| Compare {
            span,
            value_required,
            ..Compare::new(Bytes::new(), relation, target)
        },
    )
}

fn op() -> impl Strategy<Value = Op> {
    let delete = (span(), any::<bool>(), any::<bool>());
    prop_oneof![
        4 => put().prop_map(Op::Put),
        2 => delete.prop_map(|(span, prev, release_claims)| Op::Delete(Delete { span, prev, release_claims })),
        2 => range().prop_map(Op::Range),
    ]
}

/// Generates transactions nested up to three deep.
pub fn txn() -> impl Strategy<Value = Txn> {
    let lists = |op: BoxedStrategy<Op>| {
        let lists = (vec(compare(), 0..2), vec(op.clone(), 0..4), vec(op, 0..3));
        lists.prop_map(|(compare, then, otherwise)| Txn { compare, then, otherwise })
    };
    let nested = op()
        .boxed()
        .prop_recursive(2, 8, 3, move |inner| prop_oneof![3 => op(), 1 => lists(inner).prop_map(Op::Txn)].boxed());
    lists(nested.boxed())
}

fn access() -> impl Strategy<Value = AccessChange> {
    let name = || prop::sample::select(&["one", "two"][..]).prop_map(str::to_owned);
    let rule = (span(), any::<[bool; 4]>()).prop_map(|(span, [read, write, lock, admin])| Rule {
        span: if admin { Span::From(Bytes::new()) } else { span },
        rights: Rights { read, write, lock, admin },
    });
    let user = (name(), vec(name(), 0..2)).prop_map(|(name, roles)| User { name, roles, password: Bytes::new() });
    prop_oneof![
        3 => user.prop_map(AccessChange::PutUser),
        1 => name().prop_map(AccessChange::DeleteUser),
        3 => (name(), vec(rule, 0..3)).prop_map(|(name, rules)| AccessChange::PutRole(Role { name, rules })),
        1 => name().prop_map(AccessChange::DeleteRole),
        2 => any::<bool>().prop_map(AccessChange::Enforce),
    ]
}

pub fn command() -> impl Strategy<Value = Command> {
    let id = || (1..4_u64).prop_map(SessionId);
    let password = || prop::sample::select(&["one", "two"][..]).prop_map(Bytes::from);
    let kinds = prop::sample::select(&[SessionKind::Own, SessionKind::Lease, SessionKind::Attached][..]);
    let open = (id(), kinds, password(), 1..3_u64).prop_map(|(id, kind, password, connection)| {
        let attached = kind == SessionKind::Attached;
        let (password, connection) = if attached { (password, connection) } else { (Bytes::new(), 0) };
        OpenSession { kind, password, connection, principal: "alice".to_owned(), ..OpenSession::new(id, 1400, "app") }
    });
    let attach = (id(), password(), 1..3_u64);
    let to = prop_oneof![2 => Just(0), 2 => number(40), 1 => Just(1 << 62)];
    prop_oneof![
        12 => txn().prop_map(Command::Txn),
        6 => generate::command(),
        1 => open.prop_map(Command::OpenSession),
        1 => attach.prop_map(|(id, password, connection)| Command::AttachSession { id, password, connection }),
        2 => (prop::sample::select(&["lock", "n"][..]), 0..4_u32).prop_map(|(name, permits)| {
            Command::SetPermits { name: Bytes::from(name), permits }
        }),
        2 => access().prop_map(Command::ChangeAccess),
        1 => to.prop_map(|to| Command::AdvanceRevision { to }),
    ]
}

/// Generates a log that raises the feature level to 2.
pub fn entries(length: std::ops::Range<usize>) -> impl Strategy<Value = Vec<Entry>> {
    let over = prop::option::weighted(0.2, (1..3_u64, 1..6_u64));
    let new =
        vec((any::<prop::sample::Index>(), prop::option::weighted(0.2, 0..3_u64), over, command()), 0..length.end);
    (generate::entries(length), new).prop_map(|(mut entries, new)| {
        entries[0].requests.push(Command::RaiseLevel { level: 2 }.into());
        for (at, by, over, command) in new {
            let at = at.index(entries.len());
            let by = by.map(|rules| Caller::new("one", rules));
            let id = over.map(|(_, sequence)| RequestId { session: SessionId(1), sequence });
            let connection = over.map_or(0, |(connection, _)| connection);
            entries[at].requests.push(Request { id, connection, by, ..command.into() });
        }
        entries
    })
}
