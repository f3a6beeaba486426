//! An ephemeral node stays until a client deletes it or its session ends. A close is answered only
//! after the session has ended. The checker `session_ends` finds nodes that stay longer.

use std::collections::{BTreeMap, BTreeSet};

use ringfence_core::{Op, Span, Txn};
use ringfence_probes::hit;

use super::{calls, tree::owners};
use crate::{
    checkers::{Findings, facts::Facts, marks},
    history::{
        Action, Ended, History, Time,
        zookeeper::{Answer, Change, Request},
    },
};

pub(crate) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    let history = facts.history;
    let mut deleted = BTreeSet::new();
    for connection in &history.zookeeper {
        for call in calls::of_connection(connection) {
            let changes = call.request.changes().iter();
            deleted.extend(changes.filter(|change| matches!(change, Change::Delete { .. })).map(Change::path));
            let closed = call.reply.filter(|reply| *call.request == Request::Close && *reply.answer == Answer::Done);
            let Some(reply) = closed else { continue };
            findings.judged("zk_ephemerals: closes");
            let end = history.entries.iter().find(|(_, entry)| entry.closed.contains(&connection.session));
            if end.is_none_or(|(index, _)| facts.shown_at(*index) > reply.at) {
                findings.broken(reply.at, format!("the session is still open: {call}"));
            }
        }
    }
    let (owners, mut nodes) = (owners(history), BTreeMap::new());
    for (index, version) in &facts.versions {
        let Some(path) = version.key.strip_prefix("zk") else { continue };
        if let Some(data) = &version.value {
            nodes.extend(owners.get(data.as_str()).map(|session| (path, session)));
        } else if let Some(session) = nodes.remove(path) {
            let entry = &history.entries[index];
            findings.judged_if("zk_ephemerals: nodes", !deleted.contains(path));
            if entry.expired.contains(session) || entry.closed.contains(session) {
                hit(marks::ZK_EPHEMERAL);
            } else if !deleted.contains(path) && !is_deleted_as_key(history, &version.key, facts.shown_at(*index)) {
                findings.broken(facts.shown_at(*index), format!("{path} is gone, but its session {session} lives"));
            }
        }
    }
}

/// Whether a native transaction may have deleted the node's key at this time.
fn is_deleted_as_key(history: &History, key: &str, at: Time) -> bool {
    let mut open =
        history.calls.iter().filter(|call| call.start <= at && (at <= call.end || call.ended == Ended::Unknown));
    open.any(|call| matches!(&call.action, Action::Txn { txn } if deletes(txn, key)))
}

fn deletes(txn: &Txn, key: &str) -> bool {
    txn.then.iter().chain(&txn.otherwise).any(|op| match op {
        // The workload's other ranges end below the nodes.
        Op::Delete(delete) => matches!(&delete.span, Span::From(start) if &start[..] <= key.as_bytes()),
        Op::Txn(inner) => deletes(inner, key),
        _ => false,
    })
}
