//! Requests with each command, field and failure of feature level 3.

use ringfence_core::{
    Command, Compare, Op, Put, PutEnd, Relation, Request, RequestId, SessionId, SetEnd, Target, Txn,
    tree::{Acl, AclEntry, Action, Identity, Imported, Lifetime, Tree, TreeOp},
};

/// A session that exists in the sample state of level 2.
const SESSION: SessionId = SessionId(5);

fn ids() -> Vec<Identity> {
    let (v4, v6) = ("192.0.2.0".parse().unwrap(), "2001:db8::1".parse().unwrap());
    vec![
        Identity::Anyone,
        Identity::Named("digest:alice:hash".to_owned()),
        Identity::Network(v4, Some(24)),
        Identity::Network(v6, None),
    ]
}

fn tree(ops: &[(&'static str, Action)]) -> Command {
    let ops = ops.iter().cloned().map(|(path, action)| TreeOp { path: path.into(), action }).collect();
    Command::Tree(Tree { session: Some(SESSION), ids: ids(), ops })
}

fn ends() -> Command {
    let compare = [Target::End(9), Target::Clock(8)].map(|target| Compare::new("key".into(), Relation::Less, target));
    let then = vec![
        Op::Put(Put { end: PutEnd::AfterMs(70), ..Put::new("ends", "v") }),
        Op::Put(Put { end: PutEnd::Keep, ..Put::new("keeps", "v") }),
        Op::End(SetEnd { key: "key".into(), after_ms: Some(80) }),
        Op::End(SetEnd { key: "nested".into(), after_ms: None }),
    ];
    Command::Txn(Txn { compare: compare.to_vec(), then, otherwise: Vec::new() })
}

/// Returns the sample requests, the first of which raises the level. Every request has a request
/// number, which makes the state store the request's hash.
pub fn requests() -> Vec<Request> {
    let acl = Acl::from(ids().into_iter().map(|identity| AclEntry { permissions: 1, identity }).collect::<Vec<_>>());
    let create = |lifetime, sequential| Action::Create { data: None, acl: Acl::default(), lifetime, sequential };
    let set = Action::SetData { data: Some("".into()), version: Some(0) };
    let imported = Imported {
        data: Some("old".into()),
        acl: acl.clone(),
        lifetime: Lifetime::Container,
        version: 11,
        acl_version: 12,
        creates: 13,
        created_wall_ms: 14,
        modified_wall_ms: 15,
    };
    let succeeding = tree(&[
        ("/", Action::Found),
        ("/a", create(Lifetime::Container, false)),
        ("/a/", create(Lifetime::TtlMs(90), true)),
        ("/e", create(Lifetime::Ephemeral, false)),
        ("/p", create(Lifetime::Persistent, false)),
        ("/p", set.clone()),
        ("/p", Action::SetAcl { acl, version: None }),
        ("/i", Action::Import(Box::new(imported))),
    ]);
    let failing = [
        ("", Action::Check { version: None }),
        ("/missing", Action::Delete { version: Some(1) }),
        ("/p", set),
        ("/p", Action::Check { version: Some(7) }),
        ("/", Action::Found),
        ("/a", Action::Delete { version: None }),
        ("/e/child", create(Lifetime::Persistent, false)),
    ];
    let failing = failing.map(|op| tree(&[("/", Action::Check { version: None }), op]));
    let forced = Command::ForceRelease { name: "/lock".into(), token: 2, reason: "stuck".to_owned() };
    let commands = [Command::RaiseLevel { level: 3 }, ends(), forced, succeeding].into_iter().chain(failing);
    let numbered =
        |(command, sequence)| Request { id: Some(RequestId { session: SESSION, sequence }), ..Request::from(command) };
    commands.zip(2..).map(numbered).collect()
}
