//! Tests the tree's limits at level 4, and sessions that end over several entries.

use bytes::Bytes;
use ringfence_core::limits::{self, DELETE_KEY_BYTES, DELETE_KEYS_MAX};
use ringfence_core::query::Stats;
use ringfence_core::tree::{Acl, AclEntry, Action, Identity, Lifetime, NodeCount, Tree, TreeOp, TreeReply};
use ringfence_core::{
    Command, Entry, OpenSession, Outcome, Refusal, Reply, Request, RequestId, SessionId, SessionKind, State,
};

const SESSION: SessionId = SessionId(1);
const TTL_MS: u64 = 1000;

struct Connection {
    state: State,
    sequence: u64,
}

impl Connection {
    fn at(level: u32) -> Self {
        let (kind, password) = (SessionKind::Attached, Bytes::from("hash"));
        let open = OpenSession { kind, password, connection: 7, ..OpenSession::new(SESSION, TTL_MS, "app") };
        let found = Tree { ops: vec![TreeOp { path: "/".into(), action: Action::Found }], ..Tree::default() };
        let commands = [Command::RaiseLevel { level }, Command::OpenSession(open), Command::Tree(found)];
        let mut state = State::default();
        state.apply(&Entry { requests: commands.map(Request::from).into(), ..Entry::default() });
        Self { state, sequence: 0 }
    }

    fn send(&mut self, command: Command) -> Outcome {
        self.sequence += 1;
        let id = Some(RequestId { session: SESSION, sequence: self.sequence });
        self.state.apply(&Entry { requests: vec![Request { id, connection: 7, ..command.into() }], ..Entry::default() })
    }

    /// Returns whether the operations succeeded.
    fn write(&mut self, ops: impl IntoIterator<Item = TreeOp>) -> Result<bool, Refusal> {
        let tree = Tree { session: Some(SESSION), ids: Vec::new(), ops: ops.into_iter().collect() };
        Ok(matches!(self.send(Command::Tree(tree)).replies.remove(0)?, Reply::Tree(TreeReply { results: Ok(_), .. })))
    }
}

fn ephemeral(path: String, acl: Acl) -> TreeOp {
    let action = Action::Create { data: Some(Bytes::new()), acl, lifetime: Lifetime::Ephemeral, sequential: false };
    TreeOp { path: path.into(), action }
}

fn nodes(range: std::ops::Range<usize>, name_bytes: usize) -> impl Iterator<Item = TreeOp> {
    range.map(move |nth| ephemeral(format!("/{nth:0name_bytes$}"), Acl::default()))
}

fn acl(entries: usize, id_bytes: usize) -> Acl {
    let named = AclEntry { permissions: 1, identity: Identity::Named(format!("sasl:{}", "x".repeat(id_bytes))) };
    let anyone = AclEntry { permissions: 31, identity: Identity::Anyone };
    [vec![named; entries], vec![anyone]].concat().into()
}

fn deleted(outcome: &Outcome) -> usize {
    outcome.changes.iter().map(|change| change.events.len()).sum()
}

#[test]
fn the_limits_change_with_level_4() {
    for (level, is_new) in [(3, false), (4, true)] {
        let mut zk = Connection::at(level);
        assert_eq!(zk.write(nodes(0..1, 5000)), Ok(is_new), "a long path");
        assert_eq!(zk.write([ephemeral("/id".into(), acl(1, 1025))]).is_err(), is_new, "a long id");
        let check = |path: &'static str| TreeOp { path: path.into(), action: Action::Check { version: None } };
        assert_eq!(zk.write(vec![check("/"); 10_001]).is_ok(), is_new, "many operations");
        assert_eq!(zk.write([ephemeral("/acl".into(), acl(255, 1000))]), Ok(true));
        assert_eq!(zk.write(vec![check("/acl"); 200]).is_err(), is_new, "many checks of a large ACL");
    }
}

#[test]
fn a_closed_session_with_many_nodes_ends_over_several_entries_even_after_a_restore() {
    let mut zk = Connection::at(4);
    assert_eq!(zk.write(nodes(0..2 * DELETE_KEYS_MAX + 5, 1)), Ok(true));
    assert_eq!(deleted(&zk.send(Command::CloseSession { id: SESSION })), DELETE_KEYS_MAX);
    let mut restored = State::restore(zk.state.records().map(Result::unwrap)).unwrap();
    for state in [&mut zk.state, &mut restored] {
        let renewal = Command::RenewSessions { ids: vec![SESSION] };
        let second = state.apply(&Entry { requests: vec![renewal.into()], ..Entry::default() });
        assert_eq!((deleted(&second), &second.replies[0]), (DELETE_KEYS_MAX, &Ok(Reply::SessionsRenewed(vec![None]))));
        let last = state.apply(&Entry::default());
        assert_eq!((deleted(&last), last.expired.len()), (5, 0), "it was closed, and didn't expire");
        assert_eq!((state.read(&NodeCount), state.verify_invariants()), (Ok(1), Ok(())));
    }
    assert_eq!(restored.read(&Stats), zk.state.read(&Stats));
}

#[test]
fn long_paths_make_each_entry_expire_fewer_nodes() {
    let (mut zk, name_bytes) = (Connection::at(4), limits::at(4).path_bytes_max - 1);
    let part = DELETE_KEYS_MAX.div_ceil(1 + name_bytes / DELETE_KEY_BYTES);
    assert_eq!((zk.write(nodes(0..50, name_bytes)), zk.write(nodes(50..100, name_bytes))), (Ok(true), Ok(true)));
    let mut tick = || {
        let outcome = zk.state.apply(&Entry { clock_ms: TTL_MS, ..Entry::default() });
        (deleted(&outcome), outcome.expired)
    };
    assert_eq!([tick(), tick()], [(part, vec![]), (100 - part, vec![SESSION])]);
}
