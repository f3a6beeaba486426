//! Tests the record of holders' TTLs, and a restored state's wait.

use ringfence_core::levels::LEVEL_HOLDERS;
use ringfence_core::query::Stats;
use ringfence_core::snapshot::Record;
use ringfence_core::{
    Claim, Command, Compare, Delete, Entry, KEY_HOLDER_TTL_MS_MAX, Op, OpenSession, Put, PutClaim, PutEnd, Refusal,
    Reply, Request, RequestId, SessionId, SetEnd, Span, State, Txn, Which,
};

const OWNER: SessionId = SessionId(1);
const OTHER: SessionId = SessionId(2);
const HOUR_MS: u64 = 3_600_000;
const WAIT_MS: u64 = 60_000;

fn apply(state: &mut State, clock_ms: u64, request: impl Into<Request>) -> Result<Reply, Refusal> {
    state.apply(&Entry { clock_ms, wall_ms: 0, requests: vec![request.into()] }).replies.remove(0)
}

fn at_level(level: u32, commands: impl IntoIterator<Item = Command>) -> State {
    let mut state = State::default();
    for command in [Command::RaiseLevel { level }].into_iter().chain(commands) {
        apply(&mut state, 0, command).unwrap();
    }
    state
}

fn open(id: SessionId, ttl_ms: u64) -> Command {
    Command::OpenSession(OpenSession::new(id, ttl_ms, "app"))
}

fn claim(name: &'static str, session: SessionId) -> Command {
    Command::Claim(Claim::new(name, session))
}

fn txn(op: Op) -> Txn {
    Txn { then: vec![op], ..Txn::default() }
}

fn put(put: Put) -> Command {
    Command::Txn(txn(Op::Put(put)))
}

fn expiring(ttl_ms: u64) -> Command {
    put(Put { end: PutEnd::AfterMs(ttl_ms), ..Put::new("key", "v") })
}

fn through_snapshot(state: &State) -> State {
    State::restore(state.records().map(Result::unwrap)).unwrap()
}

#[test]
fn the_state_remembers_the_longest_ttl_of_any_holder() {
    let bound = |claim| put(Put { session: Some(OWNER), claim, ..Put::new("lock/1", "v") });
    let renewal = Command::Txn(txn(Op::End(SetEnd { key: "key".into(), after_ms: Some(9000) })));
    let most_ms = KEY_HOLDER_TTL_MS_MAX;
    for (commands, expected_ms) in [
        (vec![open(OWNER, HOUR_MS)], 0),
        (vec![open(OWNER, HOUR_MS), claim("lock", OWNER)], HOUR_MS),
        (vec![open(OWNER, HOUR_MS), bound(PutClaim::Join)], HOUR_MS),
        (vec![open(OWNER, 9000), open(OTHER, 1000), claim("a", OWNER), claim("b", OTHER)], 9000),
        (vec![open(OWNER, most_ms), bound(PutClaim::Refuse)], most_ms),
        (vec![open(OWNER, most_ms + 1), bound(PutClaim::Refuse)], 0),
        (vec![expiring(most_ms)], most_ms),
        (vec![expiring(most_ms + 1)], 0),
        (vec![expiring(1000), renewal], 9000),
    ] {
        let [mut earlier, mut state] =
            [LEVEL_HOLDERS - 1, LEVEL_HOLDERS].map(|level| at_level(level, commands.clone()));
        assert_eq!(earlier.holder_ttl_ms(), expected_ms, "a present holder of {commands:?}");
        for state in [&mut earlier, &mut state] {
            state.apply(&Entry { clock_ms: HOUR_MS, ..Entry::default() });
        }
        assert_eq!(earlier.holder_ttl_ms(), 0, "an earlier level records nothing");
        assert_eq!(through_snapshot(&state).holder_ttl_ms(), expected_ms, "a former holder of {commands:?}");
        assert!(!state.backup_records().any(|record| matches!(record, Ok(Record::Holders(_)))));
    }
}

/// Returns a state that waits, in which `OWNER` holds `lock`.
fn waiting() -> State {
    let commands = [open(OWNER, HOUR_MS), open(OTHER, HOUR_MS), claim("lock", OWNER), expiring(HOUR_MS)];
    let mut state = at_level(LEVEL_HOLDERS, commands).restored_from_backup(1000).unwrap();
    state.await_unknown_holders(HOUR_MS, WAIT_MS);
    through_snapshot(&state)
}

#[test]
fn whatever_could_take_a_lock_waits_until_the_end() {
    let nested = Txn { otherwise: vec![Op::Txn(txn(Op::Put(Put::new("new", "v"))))], ..Txn::default() };
    let unlock = Txn { compare: vec![Compare::lock_upkeep("key".into())], ..txn(Op::Put(Put::new("note", "v"))) };
    for command in
        [Command::Txn(unlock), claim("free", OTHER), claim("lock", OTHER), expiring(1000), Command::Txn(nested)]
    {
        let mut state = waiting();
        assert_eq!(state.read(&Stats).unwrap().next_deadline_ms, Some(WAIT_MS));
        let request = Request { id: Some(RequestId { session: OTHER, sequence: 1 }), ..command.into() };
        assert_eq!(apply(&mut state, WAIT_MS - 1, request.clone()), Err(Refusal::AfterRestore { left_ms: 1 }));
        apply(&mut state, WAIT_MS, request).expect("the same number works after the wait");
        assert_ne!(state.read(&Stats).unwrap().next_deadline_ms, Some(WAIT_MS));
    }
}

#[test]
fn holders_renew_and_release_during_the_wait() {
    for command in [
        claim("lock", OWNER),
        Command::RenewSessions { ids: vec![OWNER] },
        Command::Release { name: "lock".into(), session: OWNER, which: Which::Suffix("".into()) },
        Command::CloseSession { id: OWNER },
        Command::Txn(txn(Op::End(SetEnd { key: "key".into(), after_ms: Some(9000) }))),
        Command::Txn(txn(Op::Delete(Delete::new(Span::Key("key".into()))))),
        open(SessionId(3), 1000),
    ] {
        apply(&mut waiting(), 1, command.clone()).unwrap_or_else(|refusal| panic!("{command:?}: {refusal}"));
    }
}
