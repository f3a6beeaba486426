//! Tests what the scripts can't show.

use bytes::Bytes;

use super::{AccessChange, ActsFor, HasUsers, MayClose, PasswordsOf, Rules, User};
use crate::{Claim, Command, Entry, OpenSession, Request, SessionId, State, levels::LEVEL_ACCESS};

#[test]
fn the_rules_keep_no_slice_of_a_message() {
    let password = Bytes::from_static(b"a hash");
    let user = User { name: "alice".to_owned(), password: password.clone(), roles: Vec::new() };
    let added = AccessChange::AddPassword { user: user.name.clone(), password: password.clone() };
    let mut rules = Rules::default();
    for change in [AccessChange::PutUser(user), added] {
        rules = rules.changed(&change).unwrap();
        let kept = &rules.users["alice"].password;
        assert!(*kept == password && kept.as_ptr() != password.as_ptr(), "{change:?}");
    }
}

#[test]
fn queries_read_whether_users_exist_and_both_passwords_of_one() {
    let mut state = State::default();
    assert_eq!(state.read(&HasUsers), Ok(false));
    let user = User { name: "alice".to_owned(), password: "old".into(), roles: Vec::new() };
    let added = AccessChange::AddPassword { user: user.name.clone(), password: "new".into() };
    for change in [AccessChange::PutUser(user), added] {
        state.rules = state.rules.changed(&change).unwrap();
    }
    assert_eq!(state.read(&HasUsers), Ok(true));
    assert_eq!(state.read(&PasswordsOf("alice")).unwrap(), ["new", "old"]);
}

#[test]
fn a_query_says_who_may_close_a_session() {
    let mut state = State::default();
    let open =
        |id, principal: &str| OpenSession { principal: principal.to_owned(), ..OpenSession::new(id, 10_000, "") };
    let [ownerless, of_alice] = [1, 2].map(SessionId);
    let commands = [
        Command::RaiseLevel { level: LEVEL_ACCESS },
        Command::OpenSession(open(ownerless, "")),
        Command::OpenSession(open(of_alice, "alice")),
        Command::Claim(Claim::new("a", ownerless)),
        Command::Claim(Claim::new("b", of_alice)),
    ];
    let apply = |state: &mut State, requests| {
        let replies = state.apply(&Entry { requests, ..Entry::default() }).replies;
        assert!(replies.iter().all(Result::is_ok), "{replies:?}");
    };
    let may_close = |state: &State| {
        let cases = [("alice", ownerless), ("alice", of_alice), ("bob", of_alice)];
        cases.map(|(principal, session)| state.read(&MayClose(ActsFor { principal, session })).unwrap())
    };
    apply(&mut state, commands.map(Request::from).into());
    assert_eq!(may_close(&state), [true, true, true]);
    apply(&mut state, vec![Command::ChangeAccess(AccessChange::Enforce(true)).into()]);
    assert_eq!(may_close(&state), [false, true, false], "nobody has the right to lock");
}
