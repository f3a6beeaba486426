//! Requests with each command and field of feature level 4.

use ringfence_core::{
    Command, Request,
    tree::{Acl, Action, Identity, Lifetime, Tree, TreeOp},
};

/// Returns the sample requests, the first of which raises the level.
pub fn requests() -> Vec<Request> {
    let create = |path: String, lifetime| {
        let action = Action::Create { data: None, acl: Acl::default(), lifetime, sequential: false };
        TreeOp { path: path.into(), action }
    };
    let tree = |ids, op| Command::Tree(Tree { session: None, ids, ops: vec![op] });
    let commands = [
        Command::SetInstance { instance: 0x0102_0304_0506_0708 },
        tree(Vec::new(), create("/container".to_owned(), Lifetime::ContainerMs(16))),
        // Use two features that level 4 added: the superuser, which is the only identity that may
        // create nodes below `/p`, and a path that is too long for level 3.
        tree(vec![Identity::Superuser], create(format!("/p/{}", "long".repeat(1100)), Lifetime::Persistent)),
    ];
    commands.map(Request::from).into()
}
