//! A read returns the state at the reply's zxid, including every field of the node's stat. The read
//! reflects all writes that its session sent earlier, and no write that the session sent later.

use super::{
    calls::{self, Reply},
    tree::Tree,
};
use crate::{
    checkers::{Findings, facts::Facts},
    history::zookeeper::{Answer, Change, ReadKind, Request, parent},
};

pub(crate) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    let tree = Tree::of(facts);
    for calls in calls::by_session(facts.history) {
        let mut written = 0;
        for (index, call) in calls.iter().enumerate() {
            written = written.max(tree.revision(call.request).unwrap_or_default());
            let Request::Read { kind, path, .. } = call.request else { continue };
            let Some(Reply { at, zxid, answer }) = call.reply else { continue };
            if matches!(answer, Answer::Failed(_)) {
                continue;
            }
            findings.judged("zk_reads");
            let due = read(&tree, *kind, path, zxid);
            if *answer != due {
                findings.broken(at, format!("the state had {due:?}: {call}"));
            }
            if zxid < written {
                findings.broken(at, format!("it misses an earlier write, of revision {written}: {call}"));
            }
            for later in calls[index..].iter().take_while(|later| later.sent <= at) {
                let is_done = tree.revision(later.request).is_some_and(|revision| revision <= zxid);
                if is_done && later.request.changes().iter().any(|change| affects(change, path)) {
                    findings.broken(at, format!("it sees a later write: {call}\n{later}"));
                }
            }
        }
    }
}

fn read(tree: &Tree<'_>, kind: ReadKind, path: &str, revision: u64) -> Answer {
    let Some(node) = tree.node(path, revision) else { return Answer::Missing };
    if kind == ReadKind::Children {
        return Answer::Children(tree.children(path, revision));
    }
    Answer::Node { data: (kind == ReadKind::Data).then(|| node.data.to_owned()), stat: tree.stat(path, node, revision) }
}

/// Returns true if the change can affect the result of reading `path`. A change that can't is
/// allowed to overtake the read.
fn affects(change: &Change, path: &str) -> bool {
    change.path() == path || (parent(change.path()) == path && !matches!(change, Change::Set { .. }))
}
