//! Checks that a log of a released feature level gives exactly the same results, including
//! refusals, as it did in that release. This matters because members replay old logs, and may apply
//! the same log as members that run an older release.
//!
//! The expected results come from these commits: 628441e for `released.hashes`, 72fe5b4 for
//! `released-2.hashes`, c3e6907 for `released-3.hashes`, 3c850d25 for `released-4.hashes`, and
//! bc4774d4 for `released-5.hashes`. Never change those files, or the strategies that generate the
//! logs.

use std::fmt::Write as _;
use std::sync::LazyLock;

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use ringfence_core::query::{Stats, StatsAnswer};
use ringfence_core::{
    Claim, Command, Delete, Entry, KeyVersion, Mode, Op, OpReply, OpenSession, Outcome, Put, Refusal, Reply, Request,
    RequestId, SessionId, Span, State, Txn,
};
use xxhash_rust::xxh3::xxh3_64;

use crate::{generate, level_2, level_3, level_5};

/// The number of logs of each kind.
const LOGS: usize = 192;
/// One in this many logs begins by creating more keys than a single deletion may remove.
const LARGE_EACH: usize = 48;

fn put(key: Bytes, value: Bytes, session: Option<SessionId>, sequential: bool) -> Op {
    Op::Put(Put { session, sequential, ..Put::new(key, value) })
}

fn delete(span: Span, prev: bool) -> Op {
    Op::Delete(Delete { prev, ..Delete::new(span) })
}

fn open(id: SessionId, ttl_ms: u64) -> Command {
    Command::OpenSession(OpenSession::new(id, ttl_ms, "app"))
}

fn txn(then: Vec<Op>) -> Command {
    Command::Txn(Txn { then, ..Txn::default() })
}

/// Generates commands that the first release mostly refused. They have sizes and numbers near the
/// limits, empty or adjacent spans, and names that begin or end with a slash.
fn refused() -> impl Strategy<Value = Command> {
    let keys = || prop::sample::select(&["a", "b", "c", "k/", "k/1"][..]).prop_map(Bytes::from);
    let large = prop::sample::select(&[1 << 19, 1 << 20, (1 << 20) + 1, 3 << 19][..]);
    let large = (keys(), large, any::<bool>())
        .prop_map(|(key, bytes, prev)| Op::Put(Put { prev, ..Put::new(key, vec![b'v'; bytes]) }));
    let span = (keys(), keys()).prop_map(|(start, end)| Span::Between { start, end });
    let span = || prop_oneof![span.clone(), keys().prop_map(Span::Prefix), keys().prop_map(Span::Key)];
    let several = vec((span(), any::<bool>()), 1..4);
    let many = (126..131_usize, any::<bool>()).prop_map(|(count, sequential)| {
        txn((0..count).map(|at| put(at.to_string().into(), "v".into(), None, sequential)).collect())
    });
    let names = prop::sample::select(&["/lock", "lock/", "/", "", "lock", "l\u{7}"][..]).prop_map(Bytes::from);
    let mode = prop_oneof![Just(Mode::Exclusive), (0..4_u32).prop_map(Mode::Semaphore), Just(Mode::Semaphore(1 << 21))];
    let session = || (0..4_u64).prop_map(SessionId);
    let ttl_ms = prop::sample::select(&[0, 499, 500, 1500, 86_400_000, 86_400_001, u64::MAX][..]);
    prop_oneof![
        2 => vec(large, 1..3).prop_map(txn),
        4 => several.prop_map(|spans| txn(spans.into_iter().map(|(span, prev)| delete(span, prev)).collect())),
        1 => many,
        4 => (names, session(), mode, any::<bool>()).prop_map(|(name, session, mode, only_if_free)| {
            let (suffix, value) = (Bytes::new(), Bytes::new());
            Command::Claim(Claim { name, session, suffix, mode, value, attempt: 1, call: 0, only_if_free })
        }),
        2 => (session(), ttl_ms).prop_map(|(id, ttl_ms)| open(id, ttl_ms)),
        1 => (keys(), session()).prop_map(|(key, session)| txn(vec![put(key, "v".into(), Some(session), false)])),
        1 => session().prop_map(|id| Command::CloseSession { id }),
        1 => (0..30_u64).prop_map(|revision| Command::Compact { revision }),
    ]
}

/// Generates a log of the commands from `refused`. Half of the requests have a sequence number.
fn refused_entries() -> impl Strategy<Value = Vec<Entry>> {
    let request = (refused(), prop::option::of((1..3_u64, 1..6_u64)));
    vec((0..300_u64, vec(request, 1..4)), 5..25).prop_map(|entries| {
        let mut clock_ms = 0;
        let entries = entries.into_iter().map(|(step_ms, requests)| {
            clock_ms += step_ms;
            let requests = requests.into_iter().map(|(command, id)| Request {
                id: id.map(|(session, sequence)| RequestId { session: SessionId(session), sequence }),
                ..command.into()
            });
            Entry { clock_ms, wall_ms: clock_ms + 1, requests: requests.collect() }
        });
        let first =
            Entry { requests: (1..3).map(|id| open(SessionId(id), 60_000).into()).collect(), ..Entry::default() };
        [first].into_iter().chain(entries).collect()
    })
}

/// Builds a log that creates and deletes just over ten thousand keys, then binds the same number of
/// keys to a session, and closes the session.
fn many_keys() -> Vec<Entry> {
    let session = SessionId(1);
    let hundred = |bound| (0..100).map(|_| put("k/".into(), "v".into(), bound, true)).collect();
    let all = Span::Prefix("k/".into());
    let mut commands = vec![open(session, 1_000_000)];
    commands.extend((0..101).map(|_| txn(hundred(None))));
    commands.push(txn(vec![delete(all.clone(), false)]));
    commands.push(txn(vec![delete(Span::Between { start: "k/".into(), end: "k/00000000000000005000".into() }, true)]));
    commands.push(txn(vec![delete(all, false)]));
    commands.extend((0..101).map(|_| txn(hundred(Some(session)))));
    commands.push(Command::CloseSession { id: session });
    commands.into_iter().map(|command| Entry { requests: vec![command.into()], ..Entry::default() }).collect()
}

/// Returns all logs to compare with the first release. They use only the feature levels that the
/// first release supported.
fn logs() -> Vec<Vec<Entry>> {
    let mut runner = TestRunner::deterministic();
    let (any, refused) = (generate::entries(1..60), refused_entries());
    let mut logs = Vec::new();
    for at in 0..LOGS {
        logs.push(any.new_tree(&mut runner).unwrap().current());
        let mut log = if at % LARGE_EACH == 0 { many_keys() } else { Vec::new() };
        log.extend(refused.new_tree(&mut runner).unwrap().current());
        logs.push(log);
    }
    up_to_level(1, logs)
}

fn logs_of_level_2() -> Vec<Vec<Entry>> {
    let (mut runner, any) = (TestRunner::deterministic(), level_2::entries(1..60));
    up_to_level(2, (0..LOGS).map(|_| any.new_tree(&mut runner).unwrap().current()).collect())
}

fn logs_of_level_3() -> Vec<Vec<Entry>> {
    let (mut runner, any) = (TestRunner::deterministic(), level_3::entries());
    let random = (0..LOGS).map(|_| any.new_tree(&mut runner).unwrap().current());
    up_to_level(3, random.chain([level_3::at_the_limits()]).collect())
}

fn logs_of_level_4() -> Vec<Vec<Entry>> {
    let raise = Entry { requests: vec![Command::SetInstance { instance: 7 }.into()], ..Entry::default() };
    let earlier = [logs_of_level_2(), logs_of_level_3()].into_iter().flatten().step_by(2);
    earlier.map(|log| [vec![raise.clone()], log].concat()).collect()
}

fn logs_of_level_5() -> Vec<Vec<Entry>> {
    let (mut runner, any) = (TestRunner::deterministic(), level_5::entries());
    let mut logs: Vec<Vec<Entry>> = (0..LOGS).map(|_| any.new_tree(&mut runner).unwrap().current()).collect();
    logs.push(level_5::at_the_limits());
    for mut log in logs_of_level_4().into_iter().step_by(2) {
        log[0].requests.push(Command::RaiseLevel { level: 5 }.into());
        logs.push(log);
    }
    logs
}

fn up_to_level(highest: u32, mut logs: Vec<Vec<Entry>>) -> Vec<Vec<Entry>> {
    let requests = logs.iter_mut().flatten().flat_map(|entry| &mut entry.requests);
    for request in requests {
        if let Command::RaiseLevel { level } = &mut request.command {
            *level = (*level).min(highest);
        }
    }
    logs
}

fn key(out: &mut String, version: &KeyVersion) {
    let KeyVersion { key, value, create_revision, mod_revision, version, session, wall_ms, claim, .. } = version;
    write!(out, "{key:?} {} {create_revision} {mod_revision} {version} {session:?} {wall_ms} {claim};", xxh3_64(value))
        .unwrap();
}

fn reply(out: &mut String, reply: &Reply) {
    match reply {
        Reply::Txn(reply) => {
            write!(out, "txn {} {}:", reply.succeeded, reply.revision).unwrap();
            for result in &reply.results {
                match result {
                    OpReply::Put { key: written, prev } => {
                        write!(out, "put {written:?}").unwrap();
                        prev.iter().for_each(|prev| key(out, prev));
                    }
                    OpReply::Delete { deleted, prev } => {
                        write!(out, "delete {deleted}").unwrap();
                        prev.iter().for_each(|prev| key(out, prev));
                    }
                    OpReply::Range(range) => {
                        write!(out, "range {} {}", range.more, range.count).unwrap();
                        range.keys.iter().for_each(|found| key(out, found));
                    }
                    OpReply::Txn(inner) => self::reply(out, &Reply::Txn(inner.clone())),
                }
            }
        }
        Reply::Claimed(view) | Reply::Released(view) => write!(out, "{view:?};").unwrap(),
        other => write!(out, "{other:?}").unwrap(),
    }
}

/// Returns a refusal's message in the releases' wording, which their hashes include. The wording
/// affects neither the state's hash nor its size, so it may change. Each line of `released.texts`
/// has a reworded part, a `|`, and the released part.
fn released_text(refusal: &Refusal) -> String {
    static PARTS: LazyLock<Vec<(&str, &str)>> =
        LazyLock::new(|| include_str!("released.texts").lines().map(|line| line.split_once('|').unwrap()).collect());
    PARTS.iter().fold(refusal.to_string(), |text, (reworded, released)| text.replace(reworded, released))
}

/// Formats an entry's outcome in a form that doesn't depend on the names of types.
fn outcome(out: &mut String, outcome: &Outcome) {
    for result in &outcome.replies {
        match result {
            Ok(given) => reply(out, given),
            Err(refusal) => out.push_str(&released_text(refusal)),
        }
        out.push('\n');
    }
    for change in &outcome.changes {
        write!(out, "{} {}", change.revision, change.events.len()).unwrap();
        for event in &change.events {
            key(out, &event.version());
            event.prev().iter().for_each(|prev| key(out, prev));
        }
    }
    let Outcome { granted, ended, queues, expired, level, .. } = outcome;
    writeln!(out, "{granted:?} {ended:?} {queues:?} {expired:?} {level:?}").unwrap();
}

fn stats(out: &mut String, state: &State) {
    let StatsAnswer { revision, compacted, clock_ms, next_deadline_ms, ttl_min_ms, keys, sessions, queues, .. } =
        state.read(&Stats).unwrap();
    let StatsAnswer { bytes, history_bytes, hash, level, .. } = state.read(&Stats).unwrap();
    writeln!(out, "{revision} {compacted} {clock_ms} {next_deadline_ms:?} {ttl_min_ms:?} {keys} {sessions} {queues}")
        .unwrap();
    writeln!(out, "{bytes} {history_bytes} {hash} {level}").unwrap();
}

/// Formats one line per log, with the log's index, the number of refused requests, and a hash of
/// all results. The state is restored from a snapshot halfway through each log.
fn lines(logs: &[Vec<Entry>]) -> String {
    let mut lines = String::new();
    for (at, log) in logs.iter().enumerate() {
        let (mut state, mut out, mut refused, mut requests) = (State::default(), String::new(), 0, 0);
        for (nth, entry) in log.iter().enumerate() {
            let given = state.apply(entry);
            requests += given.replies.len();
            refused += given.replies.iter().filter(|reply| reply.is_err()).count();
            outcome(&mut out, &given);
            stats(&mut out, &state);
            if nth == log.len() / 2 {
                let records: Vec<_> = state.records().map(Result::unwrap).collect();
                state = State::restore(records).unwrap();
                stats(&mut out, &state);
            }
        }
        writeln!(lines, "{at}: {refused} of {requests} refused, {:016x}", xxh3_64(out.as_bytes())).unwrap();
    }
    lines
}

#[test]
fn logs_from_before_level_2_match_their_released_results() {
    assert_same(include_str!("released.hashes"), &lines(&logs()));
}

#[test]
fn logs_of_level_2_match_their_released_results() {
    assert_same(include_str!("released-2.hashes"), &lines(&logs_of_level_2()));
}

#[test]
fn logs_of_level_3_match_their_released_results() {
    assert_same(include_str!("released-3.hashes"), &lines(&logs_of_level_3()));
}

#[test]
fn logs_of_level_4_match_their_released_results() {
    assert_same(include_str!("released-4.hashes"), &lines(&logs_of_level_4()));
}

#[test]
fn logs_of_level_5_match_their_released_results() {
    assert_same(include_str!("released-5.hashes"), &lines(&logs_of_level_5()));
}

fn assert_same(expected: &str, actual: &str) {
    for (expected, actual) in expected.lines().zip(actual.lines()) {
        assert_eq!(actual, expected, "a log's outcome differs from the released version's");
    }
    assert_eq!(actual.lines().count(), expected.lines().count());
}
