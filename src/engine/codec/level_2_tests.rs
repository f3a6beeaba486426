//! Tests the additions of feature level 2 to the log, replies and snapshots. The golden files show
//! that older data still reads as before.

use bytes::Bytes;
use prost::Message;
use ringfence_core::{
    Command, Entry, Mode, Op, OpenSession, Put, PutClaim, SessionId, SessionKind, State, Txn,
    access::{AccessChange, User},
    snapshot::{Claim, Header, Permits, Record, Session},
};

use super::{
    entry_from, entry_to,
    level_2_samples::{requests, results, role, user},
    record_from, record_to, result_from, result_to,
};

#[test]
fn entries_survive_a_round_trip() {
    let requests = requests();
    assert!(requests.iter().all(|request| request.level() == 2), "older members can't read them");
    let entry = Entry { clock_ms: 1, wall_ms: 2, requests };
    assert_eq!(entry_from(&entry_to(&entry)).unwrap(), entry);
}

#[test]
fn results_survive_a_round_trip() {
    for result in results() {
        assert_eq!(result_from(result_to(&result)).unwrap(), result);
    }
}

#[test]
fn records_survive_a_round_trip() {
    let session = Session {
        id: SessionId(1),
        owner: "app".to_owned(),
        ttl_ms: 2,
        deadline_ms: 3,
        opened_wall_ms: 4,
        sequence: 5,
        principal: "alice".to_owned(),
        kind: SessionKind::Attached,
        password: "hash".into(),
        connection: u64::MAX,
    };
    let claim = Claim {
        name: "lock".into(),
        session: SessionId(1),
        suffix: Bytes::new(),
        token: 2,
        mode: Mode::Exclusive,
        attempt: 0,
        claimed_wall_ms: 4,
        granted_wall_ms: 5,
        key: "lock/1".into(),
    };
    let permits = Permits { name: "pool".into(), permits: 3, owners: 4 };
    let header = Header {
        format: 1,
        revision: 2,
        compacted: 1,
        clock_ms: 4,
        sequential: 5,
        hash: 6,
        level: 2,
        rules: 7,
        enforced: true,
    };
    let records = [
        Record::Header(header),
        Record::Session(session),
        Record::Claim(claim),
        Record::Permits(permits),
        Record::Role(role().into()),
        Record::User(user().into()),
    ];
    for record in records {
        assert_eq!(record_from(record_to(record.clone())).unwrap(), record);
    }
}

#[test]
fn the_state_keeps_no_reference_to_an_entrys_buffer() {
    let (id, put) = (SessionId(7), |put| Command::Txn(Txn { then: vec![Op::Put(put)], ..Txn::default() }));
    let attached = OpenSession {
        kind: SessionKind::Attached,
        password: "hash".into(),
        connection: 3,
        ..OpenSession::new(id, 500, "app")
    };
    let commands = [
        Command::RaiseLevel { level: 2 },
        Command::OpenSession(attached),
        Command::OpenSession(OpenSession::new(SessionId(8), 500, "app")),
        put(Put { session: Some(SessionId(8)), claim: PutClaim::Join, ..Put::new("lock/8", "v") }),
        Command::SetPermits { name: "pool".into(), permits: 3 },
        Command::ChangeAccess(AccessChange::PutRole(role())),
        Command::ChangeAccess(AccessChange::PutUser(User { roles: vec!["reader".to_owned()], ..user() })),
    ];
    let mut state = State::default();
    for command in commands {
        let encoded = entry_to(&Entry { requests: vec![command.clone().into()], ..Entry::default() });
        let outcome = state.apply(&entry_from(&encoded).unwrap());
        assert!(outcome.replies.iter().all(Result::is_ok), "{command:?}: {:?}", outcome.replies);
        assert!(encoded.is_unique(), "{command:?}");
    }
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
