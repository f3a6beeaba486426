use bytes::Bytes;
use prost::Message;
use ringfence_core::{
    Claim, Command, Compare, Delete, Entry, KeyVersion, Mode, Op, OpenSession, Put, PutClaim, Relation, Request,
    RequestId, SessionId, SessionKind, Span, State, Target, Txn, Which,
    access::{AccessChange, User},
    query::{Range, Select},
    snapshot::{self, Record},
    tree::{Acl, Action, Identity, Lifetime, NodeRecord, Tree, TreeOp},
};

use super::{
    entry_from, entry_to, level_2_samples as level_2, record_from, record_to, result_from, result_to, samples::*,
};

#[test]
fn entries_survive_a_round_trip() {
    let id = Some(RequestId { session: SessionId(3), sequence: 4 });
    let mut requests: Vec<Request> = commands().into_iter().map(Request::from).collect();
    requests.extend(commands().into_iter().map(|command| Request { id, ..command.into() }));
    assert!(level_2::requests().iter().all(|request| request.level() == 2), "older members can't read them");
    for requests in [Vec::new(), requests, level_2::requests()] {
        let entry = Entry { clock_ms: 1, wall_ms: u64::MAX, requests };
        assert_eq!(entry_from(&entry_to(&entry)).unwrap(), entry);
    }
}

#[test]
fn the_superuser_and_container_lifetimes_survive_a_round_trip() {
    let lifetime = Lifetime::ContainerMs(50);
    let action = Action::Create { data: None, acl: Acl::default(), lifetime, sequential: false };
    let tree = Tree { session: None, ids: vec![Identity::Superuser], ops: vec![TreeOp { path: bytes("/c"), action }] };
    let entry = Entry { requests: vec![Command::Tree(tree).into()], ..Entry::default() };
    assert_eq!(entry_from(&entry_to(&entry)).unwrap(), entry);
    let node = NodeRecord { lifetime, ..NodeRecord::default() };
    assert_eq!(super::tree::record_from(super::tree::record_to(bytes("zk/c"), &node)).unwrap(), node);
}

#[test]
fn results_survive_a_round_trip() {
    for result in results().into_iter().chain(level_2::results()) {
        assert_eq!(result_from(result_to(&result)).unwrap(), result);
    }
}

#[test]
fn records_survive_a_round_trip() {
    let header = snapshot::Header {
        format: 1,
        revision: 2,
        compacted: 3,
        clock_ms: 4,
        sequential: 5,
        hash: u64::MAX,
        level: 2,
        rules: 0,
        enforced: false,
    };
    let session = snapshot::Session {
        id: SessionId(1),
        owner: "o".to_owned(),
        ttl_ms: 2,
        deadline_ms: 3,
        opened_wall_ms: 4,
        sequence: 5,
        principal: String::new(),
        kind: SessionKind::Own,
        password: Bytes::new(),
        connection: 0,
    };
    let claim = snapshot::Claim {
        name: bytes("n"),
        session: SessionId(1),
        suffix: Bytes::new(),
        token: 2,
        mode: Mode::Shared,
        attempt: 3,
        claimed_wall_ms: 4,
        granted_wall_ms: 5,
        key: Bytes::new(),
    };
    let (principal, kind) = ("alice".to_owned(), SessionKind::Attached);
    let attached =
        snapshot::Session { principal, kind, password: bytes("hash"), connection: u64::MAX, ..session.clone() };
    let mut records = vec![
        Record::Header(snapshot::Header { rules: 7, enforced: true, ..header }),
        Record::Header(header),
        Record::Session(attached),
        Record::Session(session),
        Record::Claim(snapshot::Claim { mode: Mode::Exclusive, attempt: 0, key: bytes("lock/1"), ..claim.clone() }),
        Record::Claim(claim),
        Record::Permits(snapshot::Permits { name: bytes("pool"), permits: 3, owners: 4 }),
        Record::Role(level_2::role().into()),
        Record::User(level_2::user().into()),
        Record::Trailer(snapshot::Trailer { records: 9 }),
    ];
    for session in [None, Some(SessionId(7))] {
        let (claim, deleted) = (session.is_some(), session.is_none());
        records.push(Record::Version(KeyVersion { session, claim, deleted, ..key() }));
    }
    for result in results() {
        let session = SessionId(1);
        records.push(Record::Remembered(snapshot::Remembered { session, sequence: 2, command: u64::MAX, result }));
    }
    for record in records {
        assert_eq!(record_from(record_to(record.clone())).unwrap(), record);
    }
}

/// Returns a sequence with each kind of command that stores data in the state.
fn leaving() -> Vec<Command> {
    let (one, two) = (SessionId(1), SessionId(2));
    let open = |id| Command::OpenSession(OpenSession::new(id, 5000, "app"));
    let put = |key: &str, session, sequential, prev| {
        let put = Put { session, sequential, prev, ..Put::new(bytes(key), "value") };
        Command::Txn(Txn { then: vec![Op::Put(put)], ..Txn::default() })
    };
    let claim = |session, suffix: &str| {
        Command::Claim(Claim { suffix: bytes(suffix), value: bytes("value"), ..Claim::new("lock", session) })
    };
    let reading = Op::Range(Range { revision: 0, ..range(Select::Children(bytes("k"))) });
    let deleting = Op::Delete(Delete { prev: true, ..Delete::new(Span::Key(bytes("bound"))) });
    let compare = Compare::new(bytes("key"), Relation::Equal, Target::Value(bytes("value")));
    let attached = OpenSession {
        kind: SessionKind::Attached,
        password: "hash".into(),
        connection: 3,
        ..OpenSession::new(SessionId(7), 500, "app")
    };
    let join = Put { session: Some(one), claim: PutClaim::Join, ..Put::new("queue/1", "v") };
    vec![
        open(one),
        open(two),
        put("key", None, false, false),
        put("key", None, false, true),
        put("bound", Some(one), false, false),
        put("key/", None, true, false),
        Command::Txn(Txn { compare: vec![compare], then: vec![reading, deleting], otherwise: Vec::new() }),
        claim(one, "a"),
        claim(two, "b"),
        claim(two, ""),
        Command::Release { name: bytes("lock"), session: one, which: Which::Suffix(bytes("a")) },
        Command::CloseSession { id: two },
        Command::RaiseLevel { level: 2 },
        Command::OpenSession(attached),
        Command::Txn(Txn { then: vec![Op::Put(join)], ..Txn::default() }),
        Command::SetPermits { name: "pool".into(), permits: 3 },
        Command::ChangeAccess(AccessChange::PutRole(level_2::role())),
        Command::ChangeAccess(AccessChange::PutUser(User { roles: vec!["reader".to_owned()], ..level_2::user() })),
    ]
}

#[test]
fn the_state_keeps_no_reference_to_an_entrys_buffer() {
    let mut state = State::default();
    for (sequence, command) in (1..).zip(leaving()) {
        // Number the transactions, so that the retry table stores their replies.
        let id = matches!(command, Command::Txn(_)).then_some(RequestId { session: SessionId(1), sequence });
        let request = Request { id, ..command.into() };
        let encoded = entry_to(&Entry { clock_ms: 1, wall_ms: 1, requests: vec![request.clone()] });
        let outcome = state.apply(&entry_from(&encoded).unwrap());
        assert!(outcome.replies.iter().all(Result::is_ok), "{request:?}: {:?}", outcome.replies);
        assert!(encoded.is_unique(), "{request:?}");
    }
}

#[test]
fn damaged_bytes_are_errors_and_never_panics() {
    let requests = commands().into_iter().map(Request::from).collect();
    let encoded = entry_to(&Entry { clock_ms: 1, wall_ms: 2, requests });
    for at in 0..encoded.len() {
        for change in [0x01, 0x80, 0xff] {
            let mut changed = encoded.to_vec();
            changed[at] ^= change;
            let _ = entry_from(&changed.into());
        }
        let _ = entry_from(&encoded.slice(..at));
    }
    let unknown = ringfence_proto::storage::Request::default();
    assert!(super::request_from(unknown).is_err());
    let empty = ringfence_proto::storage::Result::decode(&[][..]).unwrap();
    assert!(result_from(empty).is_err());
}

/// If a member ignored a field that a newer version wrote, the member's state would diverge from
/// that of newer members.
#[test]
fn an_entry_with_an_unknown_field_is_refused() {
    let put = Command::Txn(Txn { then: vec![Op::Put(Put::new("k", "v"))], ..Txn::default() });
    let entry =
        ringfence_proto::storage::Entry { clock_ms: 1, wall_ms: 2, requests: vec![super::request_to(&put.into())] };
    let known = entry.encode_to_vec();
    assert!(entry_from(&known.clone().into()).is_ok());
    let mut newer = known;
    prost::encoding::uint64::encode(1000, &1, &mut newer);
    let error = entry_from(&newer.into()).unwrap_err();
    assert!(error.to_string().contains("newer version"), "{error}");
}
