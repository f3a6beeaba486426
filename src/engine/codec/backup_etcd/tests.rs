use std::io::{self, Cursor};

use prost::Message;
use ringfence_bolt::{Database, Entries, Layout, Meta};
use ringfence_core::{
    Claim, Command, Delete, Entry, KeyVersion, Mode, Op, OpenSession, Put, Request, SessionId, SessionKind, Span,
    State, Txn,
    access::{Access, AccessChange, Allowed, Rights, Role, Rule, User},
    levels::LEVEL_ETCD,
    query::{Queue, Range, Select, Stats},
};
use ringfence_proto::backup::inspect;
use sha2::{Digest, Sha256};

use super::{
    Snapshot, read,
    schema::{KeyValue, Lease, bucket, place},
};
use crate::backup::Origin;

/// A snapshot from etcd 3.7. It has overwritten, deleted and leased keys, a lock with a holder and
/// a waiter, users with and without a password, and authentication enabled.
const ETCD: &[u8] = include_bytes!("../../../../tests/data/golden/etcd-3.7.snapshot");

fn applied(state: &mut State, commands: Vec<Command>) {
    let requests = commands.into_iter().map(Request::from).collect();
    let outcome = state.apply(&Entry { clock_ms: 1, wall_ms: 2, requests });
    assert!(outcome.replies.iter().all(Result::is_ok), "{:?}", outcome.replies);
}

fn put(key: &str, value: &str, session: Option<u64>) -> Op {
    Op::Put(Put { session: session.map(SessionId), ..Put::new(key.to_owned(), value.to_owned()) })
}

fn txn(then: Vec<Op>) -> Command {
    Command::Txn(Txn { then, ..Txn::default() })
}

/// Builds a state with every kind of content.
fn state() -> State {
    let mut state = State::default();
    applied(&mut state, vec![Command::RaiseLevel { level: LEVEL_ETCD }]);
    let open = |id, kind| Command::OpenSession(OpenSession { kind, ..OpenSession::new(SessionId(id), 10_000, "test") });
    let claim = |id, mode| {
        Command::Claim(Claim { suffix: "x".into(), mode, value: "holder".into(), ..Claim::new("lock", SessionId(id)) })
    };
    applied(&mut state, vec![open(5, SessionKind::Own), open(6, SessionKind::Lease), open(7, SessionKind::Own)]);
    applied(&mut state, [5, 6, 7].map(|id| claim(id, Mode::Shared)).to_vec());
    applied(&mut state, vec![txn((0..100).map(|number| put(&format!("many/{number:03}"), "v", None)).collect())]);
    applied(&mut state, vec![txn(vec![put("large", &"x".repeat(50_000), None), put("bound", "", Some(6))])]);
    applied(&mut state, vec![txn(vec![put("many/001", "new", None)])]);
    let rights = Rights { read: true, write: true, lock: true, admin: true };
    let role = Role { name: "admins".to_owned(), rules: vec![Rule { span: Span::Prefix("".into()), rights }] };
    let user = User { name: "alice".to_owned(), password: "hash".into(), roles: vec!["admins".to_owned()] };
    applied(&mut state, [AccessChange::PutRole(role), AccessChange::PutUser(user)].map(Command::ChangeAccess).to_vec());
    applied(&mut state, vec![txn(vec![Op::Delete(Delete::new(Span::Key("many/002".into())))])]);
    state
}

fn snapshot(state: &State) -> Vec<u8> {
    let origin = Origin { cluster: 7, cluster_name: "test".to_owned(), node: 3, taken_wall_ms: 99, stale: false };
    let snapshot = Snapshot::new(state.clone(), origin).unwrap();
    snapshot.parts().flat_map(Result::unwrap).collect()
}

/// Returns all keys as clients see them, without their write times.
fn keys(state: &State) -> Vec<KeyVersion> {
    let all = Range { limit: usize::MAX, whole: true, ..Range::new(Select::Span(Span::Prefix("".into()))) };
    let keys = state.read(&all).unwrap().keys;
    keys.into_iter().map(|version| KeyVersion { wall_ms: 0, ..version }).collect()
}

#[test]
fn our_own_snapshot_restores_the_whole_state() {
    let state = state();
    let file = snapshot(&state);
    assert_eq!(file.len() % 512, 32, "etcd's tools require it");
    let restored = read(Cursor::new(&file)).unwrap();
    assert_eq!((restored.header.cluster, restored.without_password.len()), (7, 0));
    assert_eq!(keys(&restored.state), keys(&state));
    assert_eq!(restored.state.read(&Access), state.read(&Access));
    let queue = |state: &State| state.read(&Queue { name: "lock".into(), limit: 9 }).unwrap();
    assert_eq!(queue(&restored.state), queue(&state), "all three share the lock");
    let summary = inspect(&file[..]).unwrap();
    assert_eq!((summary.header.keys, summary.claims, summary.bytes), (104, 3, file.len() as u64));
    assert_eq!(summary.header, restored.header);
}

#[test]
fn etcds_buckets_hold_keys_leases_users_and_roles() {
    let state = state();
    let mut database = Database::open(Cursor::new(snapshot(&state))).unwrap();
    let mut count = |name| {
        let mut count = 0;
        let counted = database.for_each(name, |_, _| {
            count += 1;
            Ok(())
        });
        counted.map(|()| count).unwrap()
    };
    assert_eq!(count(bucket::KEY), 104 + 1, "a deletion stands for the newest revision");
    assert_eq!((count(bucket::LEASE), count(bucket::USERS), count(bucket::ROLES)), (3, 1, 1));
}

#[test]
fn a_snapshot_of_an_etcd_becomes_a_state() {
    let restored = read(Cursor::new(ETCD)).unwrap();
    assert_eq!(restored.state.verify_invariants(), Ok(()));
    assert_eq!(restored.header.cluster, 0);
    assert_eq!(restored.without_password, ["root", "web"]);
    let stats = restored.state.read(&Stats).unwrap();
    assert_eq!((stats.revision, stats.keys, stats.sessions, stats.queues), (70, 64, 2, 1));
    let keys = keys(&restored.state);
    let find = |key: &str| keys.iter().find(|version| version.key == key);
    let a = find("a").unwrap();
    assert_eq!((&a.value[..], a.create_revision, a.mod_revision, a.version), (&b"2"[..], 2, 3, 2));
    assert!(find("gone").is_none() && find("many/7").is_none());
    assert!(find("bound").unwrap().session.is_some());
    let queue = restored.state.read(&Queue { name: "locks/job".into(), limit: 9 }).unwrap();
    assert_eq!((queue.owners.len(), queue.waiting), (1, 1));
    let access = restored.state.read(&Access).unwrap();
    assert!(access.enforced);
    let may = |principal: &str, key: &str, rights| {
        let asked = Allowed { principal: principal.to_owned(), span: Span::Key(key.to_owned().into()), rights };
        restored.state.read(&asked).unwrap().allowed
    };
    let (read, write) = (Rights { read: true, ..Rights::default() }, Rights { write: true, ..Rights::default() });
    assert!(may("root", "b", write) && may("web", "app/x", write) && may("web", "a", read));
    assert!(!may("web", "a", write) && !may("web", "b", read) && !may("cert", "a", read));
}

#[test]
fn a_damaged_snapshot_is_refused() {
    let own = snapshot(&state());
    for file in [&own[..], ETCD] {
        let refused = |file: &[u8], what: &str| {
            let error = read(Cursor::new(file)).err().unwrap_or_else(|| panic!("{what} is restored"));
            assert!(matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof), "{error:?}");
            assert!(inspect(file).is_err(), "{what} passes the inspection");
        };
        for length in (0..file.len()).step_by(997) {
            refused(&file[..length], &format!("cut to {length} of {}", file.len()));
        }
        for at in (0..file.len()).step_by(499) {
            let mut changed = file.to_vec();
            changed[at] ^= 1 << (at % 8);
            refused(&changed, &format!("a change of byte {at}"));
        }
    }
}

/// The SHA-256 digest detects only accidental changes, so the parser must survive crafted files.
#[test]
fn a_corrupt_database_with_a_valid_digest_causes_no_panic() {
    let own = snapshot(&state());
    for file in [&own[..own.len() - 32], &ETCD[..ETCD.len() - 32]] {
        for at in (0..file.len()).step_by(1999) {
            let mut changed = file.to_vec();
            changed[at] ^= 1 << (at % 8);
            crate::fuzzing::backups(&changed);
        }
    }
}

/// Builds a snapshot that looks as if etcd wrote it, with these keys and one lease.
fn of_etcd(keys: &[KeyValue]) -> Vec<u8> {
    let entries = keys.iter().map(|stored| (place(stored.mod_revision as u64, 0).to_vec(), stored.encode_to_vec()));
    let lease = (7_i64.to_be_bytes().to_vec(), Lease { id: 7, ttl: 60 }.encode_to_vec());
    let buckets: Vec<(&'static str, Box<dyn Entries + Send + Sync>)> =
        vec![(bucket::KEY, Box::new(entries.collect::<Vec<_>>())), (bucket::LEASE, Box::new(vec![lease]))];
    let mut file: Vec<u8> = Layout::new(buckets).pages().flatten().collect();
    // A transaction id higher than ours marks the file as etcd's.
    let meta = Meta { transaction: 2, ..Meta::read(&file).unwrap() };
    file[Meta::HEAD_BYTES..Meta::BYTES].copy_from_slice(&meta.encoded());
    let digest = Sha256::digest(&file);
    [&file[..], &digest[..]].concat()
}

#[test]
fn keys_beyond_our_limits_are_refused_with_the_reason() {
    let stored = |key: &str, value: usize, lease, revision| KeyValue {
        key: key.to_owned().into(),
        value: vec![0; value].into(),
        lease,
        create_revision: revision,
        mod_revision: revision,
        version: 1,
    };
    let read = |keys: &[KeyValue]| read(Cursor::new(of_etcd(keys)));
    let right = stored("right", 10, 7, 5);
    let restored = read(&[right.clone(), stored("unbound", 0, 8, 6)]).unwrap().state;
    assert_eq!(keys(&restored).iter().map(|key| key.session).collect::<Vec<_>>(), [Some(SessionId(7)), None]);
    let long = "k".repeat(5000);
    for (wrong, why) in [
        (stored(&long, 0, 0, 6), "it has 5000 bytes, and a key has 4096 at most"),
        (stored("large", 2 << 20, 0, 6), "its value has 2097152 bytes"),
        (stored("leased", 0, -8, 6), "the id of its lease is negative"),
    ] {
        let error = read(&[right.clone(), wrong]).err().unwrap();
        assert_eq!(error.kind(), io::ErrorKind::InvalidInput);
        assert!(error.to_string().contains(why), "{error}");
    }
}
