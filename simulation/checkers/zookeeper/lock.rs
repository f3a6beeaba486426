//! ZooKeeper's lock recipe has one owner at a time, and each owner's node has a greater czxid than
//! the previous owner's node.
//!
//! A client learns that it owns the lock by listing the lock's children. The checker orders owners
//! by the zxid of that listing, not by time, since a paused client may read the reply only after it
//! has lost the lock.

use super::tree::Tree;
use crate::{
    checkers::{Findings, facts::Facts},
    history::zookeeper::Message,
};

pub(crate) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    let tree = Tree::of(facts);
    let messages = facts.history.zookeeper.iter().flat_map(|connection| &connection.messages);
    let owners = messages.filter_map(|(at, message)| match message {
        Message::Owns { path, czxid, zxid } => Some((*zxid, *czxid, path, *at)),
        _ => None,
    });
    let mut owners: Vec<_> = owners.collect();
    owners.sort_unstable();
    let mut previous = None;
    for (zxid, czxid, path, at) in owners {
        if tree.node(path, zxid).is_none_or(|node| node.czxid != czxid) {
            findings.broken(at, format!("the owner has no node {path} with czxid {czxid} at revision {zxid}"));
        }
        let Some((other, other_czxid)) = previous.replace((path, czxid)) else { continue };
        findings.judged("zk_lock");
        if tree.node(other, zxid).is_some() {
            findings.broken(at, format!("{other} and {path} both own the lock at revision {zxid}"));
        } else if czxid <= other_czxid {
            findings.broken(at, format!("the czxid goes back from {other_czxid} of {other} to {czxid} of {path}"));
        }
    }
}
