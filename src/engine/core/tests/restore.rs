//! Tests that invalid snapshots are refused, and that the hash is the same on every machine.

use ringfence_core::query::{Changes, Stats};
use ringfence_core::snapshot::{FORMAT, Record};
use ringfence_core::{Claim, Command, Entry, Mode, Op, OpenSession, Put, Request, RequestId, SessionId, State, Txn};

/// Builds a state that has sessions, claims, a stored reply, and keys with past versions.
fn state() -> State {
    let (one, two) = (SessionId(1), SessionId(2));
    let open = |id| Command::OpenSession(OpenSession::new(id, 5000, "app"));
    let claim = |session, mode| {
        Command::Claim(Claim { suffix: "s".into(), mode, value: "v".into(), attempt: 3, ..Claim::new("lock", session) })
    };
    let put = |key: &str, session| {
        let put = Put { session, prev: true, ..Put::new(key.to_owned(), "value") };
        Command::Txn(Txn { then: vec![Op::Put(put)], ..Txn::default() })
    };
    let commands = [
        open(one),
        open(two),
        claim(one, Mode::Exclusive),
        claim(two, Mode::Shared),
        put("a", Some(one)),
        put("a", None),
    ];
    let mut requests: Vec<_> = commands.into_iter().map(Request::from).collect();
    requests.push(Request { id: Some(RequestId { session: one, sequence: 9 }), ..put("b", None).into() });
    let mut state = State::default();
    let outcome = state.apply(&Entry { clock_ms: 10, wall_ms: 20, requests });
    assert!(outcome.replies.iter().all(Result::is_ok));
    state
}

fn records(state: &State) -> Vec<Record> {
    state.records().map(Result::unwrap).collect()
}

/// Applies `change` to a valid snapshot's list of records, and returns the error that restoring the
/// result gives.
fn damage(change: impl FnOnce(&mut Vec<Record>)) -> String {
    let mut records = records(&state());
    change(&mut records);
    State::restore(records).unwrap_err().to_string()
}

/// Applies `change` to each record of a valid snapshot, and returns the error that restoring the
/// result gives.
fn edit(change: impl FnMut(&mut Record)) -> String {
    damage(|records| records.iter_mut().for_each(change))
}

#[test]
fn a_newer_format_is_refused_by_its_number() {
    let message = edit(|record| {
        if let Record::Header(header) = record {
            header.format = FORMAT + 1;
        }
    });
    assert_eq!(message, "snapshot is damaged: its format is 2, and 1 is the one known here");
}

#[test]
fn truncated_or_missing_records_are_detected() {
    assert_eq!(damage(|records| drop(records.pop())), "snapshot is damaged: its end is missing");
    assert_eq!(damage(Vec::clear), "snapshot is damaged: its end is missing");
    assert_eq!(damage(|records| drop(records.remove(0))), "snapshot is damaged: record 0 is out of order");
    for at in 1..records(&state()).len() - 1 {
        damage(|records| drop(records.remove(at)));
    }
    let twice = damage(|records| records.extend(records.clone()));
    assert_eq!(twice, "snapshot is damaged: records follow its end");
}

#[test]
fn records_that_contradict_each_other_are_refused() {
    let foreign = edit(|record| {
        if let Record::Version(version) = record {
            version.session = Some(SessionId(7));
        }
    });
    assert_eq!(foreign, "snapshot is damaged: claim 1 of lock: its key says otherwise");
    let future = edit(|record| {
        if let Record::Header(header) = record {
            header.revision = 2;
        }
    });
    assert!(future.contains("revision out of place"), "{future}");
    let endless = edit(|record| {
        if let Record::Session(session) = record {
            session.deadline_ms = 9999;
        }
    });
    assert!(endless.contains("would live longer than its TTL"), "{endless}");
    let unused = edit(|record| {
        if let Record::Remembered(remembered) = record {
            remembered.sequence = 10;
        }
    });
    assert!(unused.contains("sequence 10"), "{unused}");
    let early = edit(|record| {
        if let Record::Claim(claim) = record {
            claim.granted_wall_ms = 5;
        }
    });
    assert_eq!(early, "snapshot is damaged: claim 2 waits and was granted");
}

/// If this test fails, the hashed data has changed, and replicas that run different releases would
/// report each other as diverged. If you make such a change, also raise the format's version
/// number.
#[test]
fn the_hash_is_the_same_on_every_machine_and_in_every_version() {
    assert_eq!(state().read(&Stats).unwrap().hash, HASH);
}

const HASH: u64 = 17_410_091_084_118_031_479;

/// A restore from a backup makes the revision jump ahead, so that new tokens exceed those issued
/// after the backup.
#[test]
fn a_revision_may_jump_ahead() {
    let mut records = records(&state());
    if let Some(Record::Header(header)) = records.first_mut() {
        header.revision += 1_000_000;
    }
    let mut state = State::restore(records).unwrap();
    let before = state.read(&Stats).unwrap();
    let release = Command::ForceRelease { name: "lock".into(), token: 1, reason: String::new() };
    let outcome = state.apply(&Entry { requests: vec![release.into()], ..Entry::default() });
    assert!(outcome.replies[0].is_ok());
    assert_eq!(outcome.changes[0].revision, before.revision + 1);
    let changes = Changes { from: 1, bytes_max: usize::MAX, before: true };
    let answer = state.read(&changes).unwrap();
    assert_eq!(answer.len(), 6);
    assert_eq!(answer.last(), outcome.changes.last());
    assert_eq!(state.verify_invariants(), Ok(()));
}
