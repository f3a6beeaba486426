//! Generates random logs of feature level 3, which mix tree nodes and expiring keys with the
//! commands of lower levels. Never change these strategies: `released-3.hashes` depends on them.

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use ringfence_core::tree::{Acl, AclEntry, Action, Identity, Imported, Lifetime, Tree, TreeOp, key_of};
use ringfence_core::{
    Command, Compare, Delete, Entry, Op, OpenSession, Put, PutEnd, Relation, Request, RequestId, SessionId,
    SessionKind, SetEnd, Span, Target, Txn,
};

use crate::level_2;

const ATTACHED: SessionId = SessionId(9);
/// The maximum length of a path at level 3.
const PATH_BYTES_MAX: usize = 4094;

fn path() -> impl Strategy<Value = Bytes> {
    let short = select(&["/", "/a", "/a", "/a", "/a-b", "/b", "/a/b", "/a/b", "/a/b/c", "/a/", "a"][..]);
    let long = (PATH_BYTES_MAX - 11..PATH_BYTES_MAX + 2).prop_map(|bytes| format!("/{}", "p".repeat(bytes - 1)));
    prop_oneof![20 => short.prop_map(Bytes::from), 1 => long.prop_map(Bytes::from)]
}

fn data() -> impl Strategy<Value = Option<Bytes>> {
    let large = (0..2_usize).prop_map(|over| Bytes::from(vec![b'd'; (3 << 19) + over]));
    prop::option::of(prop_oneof![60 => select(&["", "1", "22"][..]).prop_map(Bytes::from), 1 => large])
}

fn identity() -> impl Strategy<Value = Identity> {
    let network = |address: &str, bits| Identity::Network(address.parse().unwrap(), bits);
    select(vec![
        Identity::Anyone,
        Identity::Anyone,
        Identity::Named("digest:alice".to_owned()),
        Identity::Named(format!("x509:{}", "n".repeat(2000))),
        network("192.0.2.0", Some(24)),
        network("192.0.2.7", None),
    ])
}

fn acl() -> impl Strategy<Value = Acl> {
    let entry = (prop_oneof![Just(31), 0..32_u32], identity());
    let entries = vec(entry.prop_map(|(permissions, identity)| AclEntry { permissions, identity }), 0..4);
    prop_oneof![2 => Just(Acl::default()), 1 => entries.prop_map(Acl::from)]
}

fn end_ms() -> impl Strategy<Value = u64> {
    select(&[0, 1, 200, 1500, 70_000, 9_000_000_000_000, 9_000_000_000_001][..])
}

fn lifetime() -> impl Strategy<Value = Lifetime> {
    let plain = select(&[Lifetime::Persistent, Lifetime::Persistent, Lifetime::Ephemeral, Lifetime::Container][..]);
    prop_oneof![4 => plain, 1 => end_ms().prop_map(Lifetime::TtlMs)]
}

fn action() -> impl Strategy<Value = Action> {
    let version = || prop::option::weighted(0.2, 0..3_u32);
    let create = (data(), acl(), lifetime(), prop::bool::weighted(0.2));
    let import = (data(), acl(), lifetime(), 0..3_u32, 0..3_u64).prop_map(|(data, acl, lifetime, version, creates)| {
        let (created_wall_ms, modified_wall_ms) = (5, 7);
        Imported { data, acl, lifetime, version, acl_version: version, creates, created_wall_ms, modified_wall_ms }
    });
    prop_oneof![
        8 => create.prop_map(|(data, acl, lifetime, sequential)| Action::Create { data, acl, lifetime, sequential }),
        3 => version().prop_map(|version| Action::Delete { version }),
        2 => (data(), version()).prop_map(|(data, version)| Action::SetData { data, version }),
        1 => (acl(), version()).prop_map(|(acl, version)| Action::SetAcl { acl, version }),
        1 => version().prop_map(|version| Action::Check { version }),
        2 => import.prop_map(|node| Action::Import(Box::new(node))),
    ]
}

fn tree() -> impl Strategy<Value = Command> {
    let op = || (path(), action()).prop_map(|(path, action)| TreeOp { path, action });
    let session = prop::option::weighted(0.9, prop_oneof![4 => Just(ATTACHED), 1 => (1..4_u64).prop_map(SessionId)]);
    (session, vec(identity(), 0..3), prop_oneof![3 => vec(op(), 1), 1 => vec(op(), 0..4)])
        .prop_map(|(session, ids, ops)| Command::Tree(Tree { session, ids, ops }))
}

/// Generates transactions on expiring keys, and on the keys of tree nodes.
fn txn() -> impl Strategy<Value = Command> {
    let key = || prop_oneof![select(&["a", "b"][..]).prop_map(Bytes::from), path().prop_map(|path| key_of(&path))];
    let end = prop_oneof![Just(PutEnd::Never), Just(PutEnd::Keep), end_ms().prop_map(PutEnd::AfterMs)];
    let span = prop_oneof![key().prop_map(Span::Key), key().prop_map(Span::Prefix), key().prop_map(Span::From)];
    let op = prop_oneof![
        3 => (key(), end, any::<bool>()).prop_map(|(key, end, anew)| Op::Put(Put { end, anew, ..Put::new(key, "v") })),
        2 => (key(), prop::option::of(end_ms())).prop_map(|(key, after_ms)| Op::End(SetEnd { key, after_ms })),
        1 => (span, any::<bool>()).prop_map(|(span, prev)| Op::Delete(Delete { prev, ..Delete::new(span) })),
    ];
    let target = prop_oneof![end_ms().prop_map(Target::End), end_ms().prop_map(Target::Clock)];
    let relation = select(&[Relation::Equal, Relation::Less, Relation::Greater][..]);
    let compare = (key(), relation, target).prop_map(|(key, relation, target)| Compare::new(key, relation, target));
    (vec(compare, 0..2), vec(op, 1..3))
        .prop_map(|(compare, then)| Command::Txn(Txn { compare, then, otherwise: Vec::new() }))
}

fn open() -> Command {
    let session = OpenSession::new(ATTACHED, 86_400_000, "app");
    Command::OpenSession(OpenSession { kind: SessionKind::Attached, password: "one".into(), connection: 1, ..session })
}

fn on_nodes(ops: Vec<TreeOp>) -> Command {
    Command::Tree(Tree { session: Some(ATTACHED), ids: Vec::new(), ops })
}

/// Builds a log that creates the tree's root, and then has one entry for each item in `steps`. An
/// item says how far the clock advances and which commands run. The attached session's writes get
/// consecutive sequence numbers, as on a real connection.
fn log(steps: Vec<(u64, Vec<Command>)>) -> Vec<Entry> {
    let found = on_nodes(vec![TreeOp { path: "/".into(), action: Action::Found }]);
    let founding = (0, vec![Command::RaiseLevel { level: 3 }, open(), found]);
    let (mut clock_ms, mut sequence) = (0, 0);
    let mut request = |command: Command| {
        let closes = matches!(command, Command::CloseSession { id: ATTACHED });
        if !closes && !matches!(command, Command::Tree(Tree { session: Some(ATTACHED), .. })) {
            return vec![command.into()];
        }
        sequence += 1;
        let id = Some(RequestId { session: ATTACHED, sequence });
        let mut requests = vec![Request { id, connection: 1, ..command.into() }];
        if closes {
            sequence = 0;
            requests.push(open().into());
        }
        requests
    };
    let entries = [founding].into_iter().chain(steps).map(|(step_ms, commands)| {
        clock_ms += step_ms;
        Entry { clock_ms, wall_ms: clock_ms + 1, requests: commands.into_iter().flat_map(&mut request).collect() }
    });
    entries.collect()
}

pub fn entries() -> impl Strategy<Value = Vec<Entry>> {
    let close = Just(Command::CloseSession { id: ATTACHED });
    let command = prop_oneof![20 => tree(), 6 => txn(), 6 => level_2::command(), 1 => close];
    let step_ms = prop_oneof![10 => 0..300_u64, 1 => Just(30_000)];
    vec((step_ms, vec(command, 1..4)), 10..40).prop_map(log)
}

/// Builds a log that reaches three limits which are different at level 4: operations per request,
/// nodes per session, and long keys deleted per entry.
pub fn at_the_limits() -> Vec<Entry> {
    let create = |name: &str, count: usize, lifetime| {
        let action = Action::Create { data: None, acl: Acl::default(), lifetime, sequential: true };
        on_nodes(vec![TreeOp { path: format!("/{name}").into(), action }; count])
    };
    let long = "n".repeat(600);
    let mut commands = vec![create("many", 10_001, Lifetime::Persistent)];
    commands.extend((0..5).map(|_| create(&long, 2500, Lifetime::Ephemeral)));
    commands.push(Command::CloseSession { id: ATTACHED });
    commands.extend((0..3).map(|_| create(&long, 2500, Lifetime::TtlMs(1))));
    let writes = commands.into_iter().map(|command| (0, vec![command]));
    log(writes.chain([(1, Vec::new()), (1, Vec::new())]).collect())
}
