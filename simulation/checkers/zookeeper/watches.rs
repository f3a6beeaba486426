//! A client gets each event of its watches once, in the order of revisions, and before any reply
//! whose zxid is at or after the event's revision. `setWatches` reports the changes that the client
//! has missed.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    calls,
    tree::{Event, Tree},
};
use crate::{
    checkers::{Findings, facts::Facts},
    history::{
        Time,
        zookeeper::{Connection, EventKind, Message, Request, WatchKind},
    },
};

pub(crate) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    let tree = Tree::of(facts);
    for connection in &facts.history.zookeeper {
        if let Err((at, what)) = follow(facts, &tree, connection, findings) {
            findings.broken(at, format!("{connection}: {what}"));
        }
    }
}

/// Checks a connection's messages in order, and returns the first violation.
fn follow<'a>(
    facts: &Facts<'_>,
    tree: &Tree<'a>,
    connection: &'a Connection,
    findings: &mut Findings,
) -> Result<(), (Time, String)> {
    let calls: BTreeMap<_, _> = calls::of_connection(connection).into_iter().map(|call| (call.xid, call)).collect();
    // The events that the connection's watches must still deliver. If several watches cover the
    // same change, the client gets only one event.
    let mut due = BTreeSet::new();
    for (at, message) in &connection.messages {
        match message {
            Message::Request { xid, request: Request::SetWatches { zxid, watches } } => {
                // Stop checking if `setWatches` got no reply. Without the reply's zxid, we can't
                // know which state the server used to find the missed changes.
                let Some(reply) = calls.get(xid).and_then(|call| call.reply) else { break };
                for (kind, path) in watches {
                    match missed(tree, *kind, path, *zxid, reply.zxid) {
                        Some(kind) => _ = due.insert(Event { revision: reply.zxid, kind, path, index: 0 }),
                        None => due.extend(events(tree, *kind, path, reply.zxid)),
                    }
                }
            }
            Message::Reply { xid, zxid, answer } => {
                if let Some(event) = due.first().filter(|event| event.revision <= *zxid) {
                    return Err((*at, overtaken(event, message)));
                }
                if let Some((kind, path)) = calls.get(xid).and_then(|call| call.request.watch(answer)) {
                    due.extend(events(tree, kind, path, *zxid));
                }
            }
            Message::Event(kind, path) => {
                findings.judged("zk_watches");
                let event = due.iter().find(|event| event.kind == *kind && event.path == path).copied();
                let is_made = |event: &Event<'_>| facts.made_at(event.revision).unwrap_or(facts.history.end) <= *at;
                let Some(event) = event.filter(is_made) else {
                    return Err((*at, format!("{message} is repeated, or has no watch or no change")));
                };
                if let Some(older) = due.first().filter(|older| older.revision < event.revision) {
                    return Err((*at, overtaken(older, message)));
                }
                due.remove(&event);
            }
            Message::Request { .. } | Message::Owns { .. } => {}
        }
    }
    Ok(())
}

fn overtaken(Event { revision, kind, path, .. }: &Event<'_>, by: &Message) -> String {
    format!("event {kind:?} {path} of revision {revision} is lost or late: the client got {by}")
}

/// Returns the events that a watch must deliver if the client sets the watch at `revision`.
fn events<'a>(tree: &Tree<'a>, watch: WatchKind, path: &str, revision: u64) -> Vec<Event<'a>> {
    let events = tree.events(revision, u64::MAX).filter(|event| watch.gets(path, event.kind, event.path));
    events.take(if watch.persists() { usize::MAX } else { 1 }).collect()
}

/// If the node changed after the zxid `seen`, returns the event that `setWatches` must fire
/// immediately according to ZooKeeper's rules.
fn missed(tree: &Tree<'_>, watch: WatchKind, path: &str, seen: u64, now: u64) -> Option<EventKind> {
    match (watch, tree.node(path, now)) {
        (WatchKind::Persistent | WatchKind::Recursive, _) | (WatchKind::Exists, None) => None,
        (WatchKind::Exists, Some(_)) => Some(EventKind::Created),
        (WatchKind::Data | WatchKind::Children, None) => Some(EventKind::Deleted),
        (WatchKind::Data, Some(node)) => (node.mzxid > seen).then_some(EventKind::Changed),
        (WatchKind::Children, Some(_)) => {
            tree.events(seen, now).any(|event| watch.gets(path, event.kind, event.path)).then_some(EventKind::Children)
        }
    }
}
