//! Golden-file tests for what each feature level added to stored files and peer messages. Each
//! level's golden files were written by the first version that had the level; see
//! [`super::golden`].

use bytes::Bytes;
use ringfence_codec::backup::{self, Origin};
use ringfence_core::{
    Caller, Claim, Command, Entry, JobOutcome, Mode, Op, OpenSession, Opener, Put, PutClaim, Refusal, Remark, Reply,
    Request, RequestId, SessionId, SessionKind, State, Txn, WriteId, Writer,
    access::{Access, AccessChange, Quotas, User},
    calls::{Call, CallClaims},
    query::Stats,
    snapshot::Record,
    tree::{Identity, Tree},
};
use ringfence_proto::peer;

#[path = "../../codec/level_2_samples.rs"]
mod samples;

use super::golden::{CLUSTER, goes_through, golden, golden_snapshot, place, proposal_messages};
use super::{level_3_samples, level_4_samples};
use crate::{
    codec,
    storage::log_store::record,
    types::{LogEntry, Payload, Proposal},
};

/// A state with one of everything that level 2 added.
fn state() -> State {
    let (own, lease, attached) = (SessionId(5), SessionId(6), SessionId(7));
    let open = |id, kind| OpenSession { kind, principal: "alice".to_owned(), ..OpenSession::new(id, 10_000, "app") };
    let password = OpenSession { password: "hash".into(), connection: 3, ..open(attached, SessionKind::Attached) };
    let put = |put| Command::Txn(Txn { then: vec![Op::Put(put)], ..Txn::default() });
    let join = |key: &'static str, id| Put { session: Some(id), claim: PutClaim::Join, ..Put::new(key, "value") };
    let claim = |id| Command::Claim(Claim { mode: Mode::Semaphore(1), ..Claim::new("pool", id) });
    let mut requests: Vec<Request> = [
        Command::RaiseLevel { level: 2 },
        Command::OpenSession(open(own, SessionKind::Own)),
        Command::OpenSession(open(lease, SessionKind::Lease)),
        Command::OpenSession(password),
        // These claims have non-standard keys.
        put(join("/lock/5", own)),
        put(join("/lock/6", lease)),
        Command::SetPermits { name: "pool".into(), permits: 2 },
        claim(own),
        claim(lease),
        Command::SetPermits { name: "pool".into(), permits: 1 },
        put(Put::new("key", "first")),
        put(Put { anew: true, ..Put::new("key", "second") }),
        Command::AdvanceRevision { to: 100 },
        Command::ChangeAccess(AccessChange::PutRole(samples::role())),
        Command::ChangeAccess(AccessChange::PutUser(User { roles: vec!["reader".to_owned()], ..samples::user() })),
    ]
    .map(Request::from)
    .to_vec();
    let nested = Txn {
        then: vec![Op::Txn(Txn { then: vec![Op::Put(Put::new("nested", "v"))], ..Txn::default() })],
        ..Txn::default()
    };
    let id = |session| Some(RequestId { session, sequence: 1 });
    requests.push(Request { id: id(own), ..Command::Txn(nested).into() });
    requests.push(Request { id: id(attached), connection: 3, ..put(Put::new("ordered", "v")).into() });
    let mut state = State::default();
    let outcome = state.apply(&Entry { clock_ms: 1, wall_ms: 2, requests });
    assert!(outcome.replies.iter().all(Result::is_ok), "{:?}", outcome.replies);
    state
}

#[test]
fn level_2() {
    check_log(2, &samples::requests());
    check_snapshot_and_backup(2, &state());
    check_peer_messages(2, &samples::requests(), &samples::results());
}

#[test]
fn level_3() {
    let (mut state, requests) = (state(), level_3_samples::requests());
    assert!(requests[1..].iter().all(|request| request.level() == 3));
    let results = state.apply(&Entry { clock_ms: 3, wall_ms: 4, requests: requests.clone() }).replies;
    assert!(results.iter().all(Result::is_ok), "{results:?}");
    assert_eq!(state.read(&ringfence_core::tree::NodeCount), Ok(6));
    check_log(3, &requests);
    check_snapshot_and_backup(3, &state);
    check_peer_messages(3, &requests, &results);
}

#[test]
fn level_4() {
    let (mut state, requests) = (state(), level_4_samples::requests());
    assert!(requests[1..].iter().all(|request| request.level() == 4));
    state.apply(&Entry { clock_ms: 3, wall_ms: 4, requests: level_3_samples::requests() });
    let results = state.apply(&Entry { clock_ms: 5, wall_ms: 6, requests: requests.clone() }).replies;
    assert_eq!(state.read(&ringfence_core::tree::NodeCount), Ok(8), "{results:?}");
    assert_ne!(state.instance(), 0);
    check_log(4, &requests);
    check_snapshot_and_backup(4, &state);
    check_peer_messages(4, &requests, &results);
}

#[test]
fn level_5() {
    let (name, session, suffix) = (Bytes::from("/lock"), SessionId(5), Bytes::from("s"));
    let claim =
        |call| Command::Claim(Claim { suffix: suffix.clone(), attempt: 3, call, ..Claim::new(name.clone(), session) });
    let second =
        CallClaims { names: vec![name.clone()], session, suffix: suffix.clone(), call: Call { id: 2, attempt: 3 } };
    let commands = [
        Command::RaiseLevel { level: 5 },
        claim(1),
        claim(2),
        Command::Requeue(second.clone()),
        Command::Withdraw(second),
    ];
    let (mut state, requests) = (state(), commands.map(Request::from));
    assert!(requests[1..].iter().all(|request| request.level() == 5));
    let results = state.apply(&Entry { clock_ms: 3, wall_ms: 4, requests: requests.to_vec() }).replies;
    assert!(results.iter().all(Result::is_ok), "{results:?}");
    check_log(5, &requests);
    check_snapshot(5, &state);
    check_peer_messages(5, &requests, &results);

    let is_calls = |record| matches!(record, Ok(Record::Calls(_)));
    assert!(state.records().any(is_calls) && !state.backup_records().any(is_calls));
    assert_eq!(state.backup_level(), 4);
}

#[test]
fn level_6() {
    let user = || "alice".to_owned();
    let commands = [
        Command::ChangeAccess(AccessChange::AddPassword { user: user(), password: "second".into() }),
        Command::ChangeAccess(AccessChange::RetirePassword(user())),
        Command::ChangeAccess(AccessChange::AddPassword { user: user(), password: "third".into() }),
    ];
    let mut requests = vec![Request::from(Command::RaiseLevel { level: 6 })];
    requests.extend(commands.map(Request::from));
    let by = Some(Caller { is_machine: true, ..Caller::default() });
    requests.push(Request { by, ..Command::AdvanceRevision { to: 0 }.into() });
    let put = Command::Txn(Txn { then: vec![Op::Put(Put::new("single", "write"))], ..Txn::default() });
    let by = Some(Caller { is_machine: true, ..Caller::default() });
    let writer = Some(Writer { address: Some([10, 0, 0, 7].into()), user: user(), is_machine: true });
    requests.push(Request { write_id: Some(WriteId { revision: 1, random: 7 }), by, writer, ..put.into() });
    for outcome in [JobOutcome::Succeeded(false), JobOutcome::ExitCode(0), JobOutcome::Signal(9)] {
        requests.push(Request { outcome: Some(outcome), ..Command::AdvanceRevision { to: 0 }.into() });
    }
    assert!(requests[1..].iter().all(|request| request.level() == 6));
    let mut state = state();
    let results = state.apply(&Entry { clock_ms: 3, wall_ms: 4, requests: requests.clone() }).replies;
    assert!(results.iter().all(Result::is_ok), "{results:?}");
    check_log(6, &requests);
    check_snapshot(6, &state);
    check_peer_messages(6, &requests, &results);

    let is_new = |record| matches!(record, Ok(Record::OldPassword(..) | Record::Revocation(..)));
    let is_single = |record| matches!(record, Ok(Record::SingleWrite(_)));
    assert!(state.records().any(is_single) && !state.backup_records().any(is_single));
    let is_author = |record| matches!(record, Ok(Record::Author(_)));
    assert!(state.records().any(is_author) && !state.backup_records().any(is_author));
    assert!(state.records().any(is_new) && !state.backup_records().any(is_new));
    assert_eq!(state.backup_level(), 4);
}

/// The golden files of this level are recorded at its release.
#[test]
fn level_7() {
    let open = |id, opener| Command::OpenSession(OpenSession { opener: Some(opener), ..OpenSession::new(id, 500, "") });
    let role = Command::ChangeAccess(AccessChange::PutRole(samples::role()));
    let quotas = Quotas { requests: Some(1), watches: Some(0), sessions: None, keys: Some(3), bytes: Some(4) };
    let commands = [
        Command::RaiseLevel { level: 7 },
        open(SessionId(8), Opener::Anonymous),
        open(SessionId(9), Opener::Machine),
        Command::Tree(Tree { ids: vec![Identity::SaslSuper], ..Tree::default() }),
        Command::ChangeAccess(AccessChange::SetQuotas { role: samples::role().name, quotas }),
        Command::AdoptSession { id: SessionId(8), connection: 3, principal: "sasl:anna".into() },
    ];
    let mut state = state();
    state.apply(&Entry { requests: vec![commands[0].clone().into(), role.into()], ..Entry::default() });
    assert_eq!(state.backup_format(), 3);
    let mut requests = Vec::from(commands.map(Request::from));
    for remark in [Remark::GaveUp("max-hold".into()), Remark::Forced(String::new()), Remark::Stopped("gzip".into())] {
        requests.push(Request { remark: Some(Box::new(remark)), ..Command::AdvanceRevision { to: 0 }.into() });
    }
    assert!(requests[1..].iter().all(|request| request.level() == 7));
    for request in &requests {
        assert_eq!(&ringfence_codec::request_from(codec::request_to(request)).unwrap(), request);
    }
    state.apply(&Entry { clock_ms: 3, wall_ms: 4, requests });

    let records: Vec<_> = state.records().map(Result::unwrap).collect();
    let decoded =
        records.iter().map(|it| ringfence_codec::record_from(ringfence_codec::record_to(it.clone())).unwrap());
    assert!(State::restore(decoded).unwrap().records().map(Result::unwrap).eq(records));
    let is_opener = |record| matches!(record, Ok(Record::Opener(..)));
    assert!(state.records().any(is_opener) && !state.backup_records().any(is_opener));
    let saved = State::restore(state.backup_records().map(Result::unwrap)).unwrap();
    assert_eq!(saved.read(&Access).unwrap().quotas[&samples::role().name], quotas);
    assert_eq!(state.backup_format(), ringfence_proto::backup::FORMAT, "older versions would lose the quotas");
}

fn check_log(level: u32, requests: &[Request]) {
    let entry = Entry { clock_ms: 5, wall_ms: 6, requests: requests.to_vec() };
    let entry = LogEntry { log_id: place(0), payload: Payload::Normal(Proposal::new(&entry).unwrap()) };
    let now = [record::seal_entry(&entry)];
    let then = golden(&format!("level-{level}.log"), &now);
    assert_eq!(record::open_entry(0, &then[0]).unwrap(), entry);
    assert_eq!(then, now, "older versions must be able to read what this one writes");
}

fn check_snapshot(level: u32, state: &State) {
    let read = golden_snapshot(&format!("level-{level}.snapshot"), state);
    assert!(read.records().map(Result::unwrap).eq(state.records().map(Result::unwrap)));
}

fn check_snapshot_and_backup(level: u32, state: &State) {
    check_snapshot(level, state);
    let origin = Origin { cluster: CLUSTER, cluster_name: "test".to_owned(), node: 3, taken_wall_ms: 99, stale: false };
    let mut frames = backup::begin(origin, state).unwrap();
    for gathered in backup::gathered(state).map(Result::unwrap) {
        frames.write(&gathered.raw).unwrap();
    }
    frames.end().unwrap();
    assert_eq!(backup::read(&frames.out()[..]).unwrap().0.format, level.max(2) - 1);
    let then = golden(&format!("level-{level}.backup"), &[std::mem::take(frames.out()).into()]);
    let (_, read) = backup::read(&then[0][..]).unwrap();
    assert_eq!(read.read(&Stats), state.read(&Stats));
}

fn check_peer_messages(level: u32, requests: &[Request], results: &[Result<Reply, Refusal>]) {
    for request in requests {
        assert_eq!(&ringfence_codec::request_from(codec::request_to(request)).unwrap(), request);
    }
    for result in results {
        assert_eq!(&ringfence_codec::result_from(codec::result_to(result)).unwrap(), result);
    }
    let now = proposal_messages(requests, results);
    let then = golden(&format!("level-{level}.peer"), &now);
    assert_eq!(then, now, "older versions must be able to read what this one sends");
    goes_through::<peer::ProposeRequest>("propose", &then[0]);
    goes_through::<peer::ProposeResponse>("replies", &then[1]);
}
