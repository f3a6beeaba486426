//! Compares the permission check for a range with a model that checks single keys.

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use ringfence_core::access::{AccessChange, Allowed, Rights, Role, Rule, User};
use ringfence_core::{Command, Entry, Span, State};

use crate::transactions::contains;

fn key() -> impl Strategy<Value = Bytes> {
    vec(prop::sample::select(&b"ab\xff"[..]), 1..3).prop_map(Bytes::from)
}

fn span() -> impl Strategy<Value = Span> {
    prop_oneof![
        key().prop_map(Span::Key),
        (key(), key()).prop_map(|(start, end)| Span::Between { start, end }),
        key().prop_map(Span::Prefix),
        key().prop_map(Span::From),
    ]
}

fn rule() -> impl Strategy<Value = Rule> {
    let rights = any::<[bool; 2]>().prop_map(|[read, write]| Rights { read, write, ..Rights::default() });
    (span(), rights).prop_map(|(span, rights)| Rule { span, rights })
}

/// Returns a span's start and its exclusive end, if it has one.
fn edges(span: &Span) -> (Bytes, Option<Bytes>) {
    match span {
        Span::Key(key) => (key.clone(), Some([key, &b"\0"[..]].concat().into())),
        Span::Between { start, end } => (start.clone(), Some(end.clone())),
        Span::From(start) => (start.clone(), None),
        Span::Prefix(prefix) => {
            let mut end = prefix.to_vec();
            while end.last() == Some(&u8::MAX) {
                end.pop();
            }
            end.last_mut().into_iter().for_each(|last| *last += 1);
            (prefix.clone(), (!end.is_empty()).then(|| end.into()))
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1000, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_range_is_allowed_if_each_of_its_keys_is(rules in vec(rule(), 0..6), asked in span(), write in any::<bool>()) {
        let everything = Rule { span: Span::From(Bytes::new()), rights: Rights { admin: true, ..Rights::default() } };
        let user = |name: &str| User { name: name.to_owned(), password: Bytes::new(), roles: vec![name.to_owned()] };
        let changes = [
            AccessChange::PutRole(Role { name: "root".to_owned(), rules: vec![everything] }),
            AccessChange::PutRole(Role { name: "alice".to_owned(), rules: rules.clone() }),
            AccessChange::PutUser(user("root")),
            AccessChange::PutUser(user("alice")),
            AccessChange::Enforce(true),
        ];
        let mut requests = vec![Command::RaiseLevel { level: 2 }.into()];
        requests.extend(changes.map(|change| Command::ChangeAccess(change).into()));
        let mut state = State::default();
        let outcome = state.apply(&Entry { requests, ..Entry::default() });
        prop_assert!(outcome.replies.iter().all(Result::is_ok));

        let rights = Rights { read: !write, write, ..Rights::default() };
        let may = |key: &Bytes| {
            rules.iter().any(|rule| contains(&rule.span, key) && if write { rule.rights.write } else { rule.rights.read })
        };
        // A run of forbidden keys can only begin at the range's start or at the end of a rule, so
        // checking those keys is enough.
        let mut keys: Vec<Bytes> = rules.iter().filter_map(|rule| edges(&rule.span).1).collect();
        keys.push(edges(&asked).0);
        let expected = keys.iter().filter(|key| contains(&asked, key)).all(may);
        let allowed = Allowed { principal: "alice".to_owned(), span: asked.clone(), rights };
        prop_assert_eq!(state.read(&allowed).unwrap().allowed, expected, "{:?}", asked);
    }
}
