//! A session's writes take effect in the order in which the client sent them, also across
//! connections. An acknowledged write takes effect once, a failed write never takes effect, and an
//! unanswered write takes effect at most once.

use super::{
    calls::{self, Call, Reply},
    tree::Tree,
};
use crate::{
    checkers::{Findings, facts::Facts},
    history::zookeeper::{Answer, Change, EventKind, parent},
};

pub(crate) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    let tree = Tree::of(facts);
    for calls in calls::by_session(facts.history) {
        let mut last = 0;
        for call in calls.iter().filter(|call| !call.request.changes().is_empty()) {
            findings.judged("zk_writes");
            match check_write(&tree, call, last) {
                Ok(revision) => last = revision.unwrap_or(last),
                Err(what) => {
                    let revision = tree.revision(call.request).unwrap_or_default().max(last);
                    let at = call.reply.map(|reply| reply.at).or(facts.made_at(revision)).unwrap_or(facts.history.end);
                    findings.broken(at, format!("{what}: {call}"));
                }
            }
        }
    }
}

/// Checks a write, and returns its revision if that is known. `last` is the revision of the
/// session's previous write.
fn check_write(tree: &Tree<'_>, call: &Call<'_>, last: u64) -> Result<Option<u64>, String> {
    let (changes, made) = (call.request.changes(), tree.revision(call.request));
    let written: Vec<&[u64]> = changes.iter().filter_map(Change::data).map(|data| tree.revisions(data)).collect();
    if written.iter().any(|revisions| *revisions != made.as_slice()) {
        return Err(format!("done twice or in parts, in revisions {written:?}"));
    }
    if let Some(made) = made.filter(|made| *made <= last) {
        return Err(format!("done in revision {made}, but an earlier write in {last}"));
    }
    let Some(Reply { zxid, answer, .. }) = call.reply else { return Ok(made) };
    let from = last.max(call.seen);
    if *answer == Answer::Done {
        // A deletion has no data that identifies it, so assume the earliest matching deletion in
        // the log.
        let mut deletions = tree.events(from, zxid).filter(|event| event.kind == EventKind::Deleted);
        let made = match changes {
            [Change::Delete { path }] => deletions.find(|event| event.path == path).map(|event| event.revision),
            _ => made.filter(|made| *made <= zxid),
        };
        return made.map(Some).ok_or_else(|| "acknowledged, but not done by its zxid".to_owned());
    }
    if let Some(made) = made {
        return Err(format!("failed, but done in revision {made}"));
    }
    // Try only the revisions that changed something, since an operator can advance the revision by
    // billions.
    let mut revisions = tree.events(from, zxid).map(|event| event.revision).chain((from <= zxid).then_some(from));
    let has_cause = revisions.any(|revision| changes.iter().any(|change| fails(tree, change, answer, revision)));
    if has_cause { Ok(None) } else { Err(format!("no revision from {from} to {zxid} explains the error")) }
}

/// Returns true if a change can get this error at a revision.
fn fails(tree: &Tree<'_>, change: &Change, error: &Answer, revision: u64) -> bool {
    let exists = |path: &str| path.is_empty() || tree.node(path, revision).is_some();
    match (error, change) {
        (Answer::Exists, Change::Create { path, .. }) => exists(path),
        (Answer::Missing, Change::Create { path, .. }) => !exists(parent(path)),
        (Answer::Missing, _) => !exists(change.path()),
        _ => matches!(error, Answer::Failed(_)),
    }
}
