//! Compares the tree with a model that is a plain map of nodes. The inputs are tree operations,
//! deletions through the key-value API, expiries and snapshots. Also tests nodes with very many
//! children.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use ringfence_core::limits::{CONTAINER_END_MS, SESSION_KEYS_MAX};
use ringfence_core::query::Memory;
use ringfence_core::tree::{
    Acl, AclEntry, Action, Children, Done, Failure, Identity, Lifetime, Node, NodeCount, NodeError, NodeView, Stat,
    Tree, TreeOp, TreeReply, key_of, permission,
};
use ringfence_core::{Command, Delete, Entry, Op, OpenSession, Refusal, Reply, SessionId, Span, State, Txn};

use crate::{records, stats};

const SESSION: SessionId = SessionId(1);
/// The paths to generate. `/a-b` is included because it sorts between `/a` and its children.
const PATHS: [&str; 8] = ["/", "/a", "/a", "/a-b", "/a/b", "/a/b", "/a/c", "/a/b/c"];

#[derive(Clone, Default)]
struct Model {
    nodes: BTreeMap<String, NodeView>,
    /// For each node, the time of the last change that restarted its expiry timer.
    touched_ms: BTreeMap<String, u64>,
    revision: u64,
    clock_ms: u64,
}

fn parent(path: &str) -> &str {
    &path[..path.rfind('/').unwrap().max(1)]
}

impl Model {
    fn permitted(&mut self, path: &str, permission: u32) -> Result<&mut NodeView, NodeError> {
        let node = self.nodes.get_mut(path).ok_or(NodeError::Missing)?;
        if node.acl.entries()[0].permissions & permission == 0 { Err(NodeError::Forbidden) } else { Ok(node) }
    }

    fn run(&mut self, TreeOp { path, action }: &TreeOp) -> Result<Done, NodeError> {
        let (mut path, mut done) = (String::from_utf8(path.to_vec()).unwrap(), Done::default());
        let fail_if = |fails, error| if fails { Err(error) } else { Ok(()) };
        let expect = |actual, version: Option<u32>| fail_if(version.unwrap_or(actual) != actual, NodeError::BadVersion);
        let revision = self.revision;
        match action.clone() {
            Action::Create { data, acl, lifetime, sequential } => {
                let above = &mut self.permitted(parent(&path), permission::CREATE)?.stat;
                if sequential {
                    path += &format!("{:010}", above.creates);
                }
                *above = Stat {
                    creates: above.creates + 1,
                    children: above.children + 1,
                    children_revision: revision,
                    ..*above
                };
                let is_below_ephemeral = above.session.is_some();
                fail_if(self.nodes.contains_key(&path), NodeError::Exists)?;
                fail_if(is_below_ephemeral, NodeError::ParentEphemeral)?;
                let (session, created_wall_ms) = ((lifetime == Lifetime::Ephemeral).then_some(SESSION), self.clock_ms);
                let stat = Stat {
                    create_revision: revision,
                    children_revision: revision,
                    created_wall_ms,
                    session,
                    ..Stat::default()
                };
                self.nodes.insert(path.clone(), NodeView { data: None, stat, acl, lifetime });
                done = Done { stat: self.set(&path, data), path: path.into() };
            }
            Action::Delete { version } => {
                fail_if(path == "/", NodeError::BadPath)?;
                self.permitted(parent(&path), permission::DELETE)?;
                let stat = self.nodes.get(&path).ok_or(NodeError::Missing)?.stat;
                expect(stat.version, version)?;
                fail_if(stat.children > 0, NodeError::HasChildren)?;
                self.remove(&path);
            }
            Action::SetData { data, version } => {
                let stat = &mut self.permitted(&path, permission::WRITE)?.stat;
                expect(stat.version, version)?;
                stat.version += 1;
                done.stat = self.set(&path, data);
            }
            Action::SetAcl { acl, version } => {
                let node = self.permitted(&path, permission::ADMIN)?;
                expect(node.stat.acl_version, version)?;
                (node.acl, node.stat.acl_version) = (acl, node.stat.acl_version + 1);
                done.stat = node.stat;
            }
            Action::Check { version } => expect(self.permitted(&path, permission::READ)?.stat.version, version)?,
            Action::Found | Action::Import(_) => unreachable!("the scripts test these"),
        }
        Ok(done)
    }

    fn set(&mut self, path: &str, data: Option<Bytes>) -> Stat {
        let node = self.nodes.get_mut(path).unwrap();
        let data_bytes = data.as_ref().map_or(0, |data| data.len() as u64);
        node.stat = Stat { mod_revision: self.revision, modified_wall_ms: self.clock_ms, data_bytes, ..node.stat };
        node.data = data;
        if node.lifetime != Lifetime::Container {
            self.touched_ms.insert(path.to_owned(), self.clock_ms);
        }
        node.stat
    }

    fn remove(&mut self, path: &str) {
        self.nodes.remove(path);
        let above = &mut self.nodes.get_mut(parent(path)).unwrap().stat;
        (above.children, above.children_revision) = (above.children - 1, self.revision);
        self.touched_ms.insert(parent(path).to_owned(), self.clock_ms);
    }

    /// Removes the nodes that `goes` selects, in one revision, unless that would leave a node
    /// without its parent.
    fn remove_all(&mut self, goes: impl Fn(&Self, &str) -> bool) -> bool {
        let below_root = self.nodes.keys().skip(1).cloned();
        let (gone, staying): (Vec<_>, Vec<_>) = below_root.partition(|path| goes(self, path));
        if staying.iter().any(|path| gone.iter().any(|gone| gone == parent(path))) {
            return false;
        }
        self.revision += u64::from(!gone.is_empty());
        gone.iter().rev().for_each(|path| self.remove(path));
        true
    }

    fn is_due(&self, path: &str) -> bool {
        let NodeView { stat, lifetime, .. } = &self.nodes[path];
        let after_ms = match lifetime {
            Lifetime::TtlMs(ttl_ms) => *ttl_ms,
            Lifetime::Container if stat.creates > 0 => CONTAINER_END_MS,
            _ => return false,
        };
        stat.children == 0 && self.touched_ms[path] + after_ms <= self.clock_ms
    }

    fn multi(&mut self, ops: &[TreeOp]) -> TreeReply {
        let mut tried = Self { revision: self.revision + 1, ..self.clone() };
        let results = ops.iter().enumerate().map(|(op, one)| tried.run(one).map_err(|error| Failure { op, error }));
        let results: Result<Vec<_>, _> = results.collect();
        if results.is_ok() {
            *self = tried;
        }
        TreeReply { revision: self.revision, results }
    }

    fn assert_matches(&self, state: &State) {
        assert_eq!((stats(state).revision, state.read(&NodeCount)), (self.revision, Ok(self.nodes.len() as u64)));
        for (path, node) in &self.nodes {
            assert_eq!(state.read(&Node(path.as_bytes())).unwrap().as_ref(), Some(node), "{path}");
            let children = self.nodes.keys().skip(1).filter(|child| parent(child) == path);
            let names = children.map(|child| child.rsplit('/').next().unwrap().as_bytes());
            assert!(state.read(&Children(path.as_bytes())).unwrap().iter().eq(names), "{path}");
        }
    }
}

#[derive(Clone, Debug)]
enum Input {
    Multi(Vec<TreeOp>),
    /// A batch of operations (a ZooKeeper "multi") from which the failing operations are removed.
    /// Otherwise few long random batches would succeed.
    GoodMulti(Vec<TreeOp>),
    DeleteKeys {
        path: &'static str,
        as_prefix: bool,
    },
    NewSession,
}

fn input() -> impl Strategy<Value = Input> {
    let data = || prop::option::of(prop::sample::select(&["", "1", "22"][..]).prop_map(Bytes::from));
    let version = || prop::option::weighted(0.3, 0..3_u32);
    let acl = || {
        let permissions = prop_oneof![5 => Just(permission::ALL), 1 => 14..31_u32];
        permissions.prop_map(|permissions| Acl::from(vec![AclEntry { permissions, identity: Identity::Anyone }]))
    };
    let lifetimes = vec![Lifetime::Persistent, Lifetime::Ephemeral, Lifetime::Container, Lifetime::TtlMs(50_000)];
    let create = (data(), acl(), prop::sample::select(lifetimes), prop::bool::weighted(0.1));
    let action = prop_oneof![
        5 => create.prop_map(|(data, acl, lifetime, sequential)| Action::Create { data, acl, lifetime, sequential }),
        4 => version().prop_map(|version| Action::Delete { version }),
        2 => (data(), version()).prop_map(|(data, version)| Action::SetData { data, version }),
        1 => (acl(), version()).prop_map(|(acl, version)| Action::SetAcl { acl, version }),
        1 => version().prop_map(|version| Action::Check { version }),
    ];
    let op = (prop::sample::select(&PATHS[..]), action)
        .prop_map(|(path, action)| TreeOp { path: path.into(), action })
        .boxed();
    let keys = (prop::sample::select(&PATHS[1..]), any::<bool>());
    prop_oneof![
        5 => vec(op.clone(), 0..3).prop_map(Input::Multi),
        5 => vec(op, 1..12).prop_map(Input::GoodMulti),
        2 => keys.prop_map(|(path, as_prefix)| Input::DeleteKeys { path, as_prefix }),
        1 => Just(Input::NewSession),
    ]
}

fn apply(state: &mut State, clock_ms: u64, command: Command) -> Result<Reply, Refusal> {
    state.apply(&Entry { clock_ms, wall_ms: clock_ms, requests: vec![command.into()] }).replies.remove(0)
}

fn tree(ops: Vec<TreeOp>) -> Command {
    Command::Tree(Tree { session: Some(SESSION), ids: Vec::new(), ops })
}

fn open() -> Command {
    Command::OpenSession(OpenSession::new(SESSION, 1 << 30, "app"))
}

fn founded() -> State {
    let mut state = State::default();
    for command in
        [Command::RaiseLevel { level: 3 }, open(), tree(vec![TreeOp { path: "/".into(), action: Action::Found }])]
    {
        apply(&mut state, 0, command).unwrap();
    }
    state
}

fn step(state: &mut State, model: &mut Model, input: Input) {
    let clock_ms = model.clock_ms;
    match input {
        Input::Multi(ops) => assert_eq!(Ok(Reply::Tree(model.multi(&ops))), apply(state, clock_ms, tree(ops))),
        Input::GoodMulti(mut ops) => {
            while let Err(Failure { op, .. }) = model.clone().multi(&ops).results {
                ops.remove(op);
            }
            step(state, model, Input::Multi(ops));
        }
        Input::DeleteKeys { path, as_prefix } => {
            let span = (if as_prefix { Span::Prefix } else { Span::Key })(key_of(path.as_bytes()));
            let txn = Txn { then: vec![Op::Delete(Delete::new(span))], ..Txn::default() };
            let is_done = model.remove_all(|_, node| node == path || (as_prefix && node.starts_with(path)));
            assert_eq!(apply(state, clock_ms, Command::Txn(txn)).is_ok(), is_done);
        }
        Input::NewSession => {
            model.remove_all(|model, path| model.nodes[path].stat.session.is_some());
            apply(state, clock_ms, Command::CloseSession { id: SESSION }).unwrap();
            apply(state, clock_ms, open()).unwrap();
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn the_tree_matches_its_model(inputs in vec((0..4_u64, input()), 1..40)) {
        let (mut state, mut restored) = (founded(), founded());
        let root = NodeView { data: Some(Bytes::new()), ..NodeView::default() };
        let mut model = Model { nodes: [("/".to_owned(), root)].into(), revision: 2, ..Model::default() };
        for (pause, input) in inputs {
            model.clock_ms += pause * 10_000;
            model.remove_all(Model::is_due);
            step(&mut restored, &mut model.clone(), input.clone());
            step(&mut state, &mut model, input);
            model.assert_matches(&state);
            prop_assert_eq!(state.verify_invariants(), Ok(()));
            restored = State::restore(records(&restored)).unwrap();
            prop_assert_eq!(records(&restored), records(&state));
            prop_assert_eq!(restored.read(&Memory), state.read(&Memory));
        }
    }
}

fn create(state: &mut State, count: usize, lifetime: Lifetime, path: impl Fn(usize) -> String) -> Result<(), Refusal> {
    let action = Action::Create { data: Some(Bytes::new()), acl: Acl::default(), lifetime, sequential: false };
    let ops = (0..count).map(|nth| TreeOp { path: path(nth).into(), action: action.clone() });
    let reply = apply(state, 0, tree(ops.collect()))?;
    assert!(matches!(reply, Reply::Tree(TreeReply { results: Ok(_), .. })), "{reply:?}");
    Ok(())
}

#[test]
fn a_full_session_ends_in_one_revision_under_one_parent_or_many() {
    for parents in [1, SESSION_KEYS_MAX] {
        let mut state = founded();
        create(&mut state, parents, Lifetime::Container, |nth| format!("/{nth}")).unwrap();
        create(&mut state, SESSION_KEYS_MAX, Lifetime::Ephemeral, |nth| format!("/{}/{nth}", nth % parents)).unwrap();
        let one_more = create(&mut state, 1, Lifetime::Ephemeral, |_| "/more".to_owned());
        assert!(matches!(one_more, Err(Refusal::LimitExceeded { .. })), "{one_more:?}");
        let before = stats(&state).revision;
        apply(&mut state, 0, Command::CloseSession { id: SESSION }).unwrap();
        assert_eq!((stats(&state).revision, stats(&state).ends), (before + 1, parents as u64));
        // Add one more expiring node, so that more nodes expire than a single entry may delete.
        apply(&mut state, 0, open()).unwrap();
        create(&mut state, 1, Lifetime::TtlMs(1), |_| "/more".to_owned()).unwrap();
        state.apply(&Entry { clock_ms: CONTAINER_END_MS, ..Entry::default() });
        assert_eq!(stats(&state).keys, u64::from(parents > 1));
        state.apply(&Entry::default());
        assert_eq!((state.read(&NodeCount), state.verify_invariants()), (Ok(1), Ok(())));
    }
}

#[test]
fn a_parent_counts_and_lists_100_000_children_after_a_restore() {
    let mut state = founded();
    create(&mut state, 1, Lifetime::Persistent, |_| "/q".to_owned()).unwrap();
    for batch in 0..10 {
        create(&mut state, 10_000, Lifetime::Persistent, |nth| format!("/q/{batch}-{nth}")).unwrap();
    }
    let restored = State::restore(records(&state)).unwrap();
    let Stat { creates, children, .. } = restored.read(&Node(b"/q")).unwrap().unwrap().stat;
    let listed = restored.read(&Children(b"/q")).unwrap().iter().len();
    assert_eq!((creates, children, listed), (100_000, 100_000, 100_000));
}

#[test]
fn a_restore_ends_attached_sessions_and_keeps_expiry_times() {
    let mut state = founded();
    let kind = ringfence_core::SessionKind::Attached;
    create(&mut state, 1, Lifetime::TtlMs(700), |_| "/ttl".to_owned()).unwrap();
    create(&mut state, 1, Lifetime::Ephemeral, |_| "/lock".to_owned()).unwrap();
    let mut records = records(&state);
    for record in &mut records {
        if let ringfence_core::snapshot::Record::Session(session) = record {
            (session.kind, session.password, session.connection) = (kind, "hash".into(), 7);
        }
    }
    let restored = State::restore(records).unwrap().restored_from_backup(1).unwrap();
    assert_eq!((restored.read(&Node(b"/lock")), restored.verify_invariants()), (Ok(None), Ok(())));
    assert_eq!((stats(&restored).sessions, stats(&restored).next_deadline_ms), (0, Some(700)));
}
