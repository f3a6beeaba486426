//! A connection sees everything that was applied before its handshake. A write, even one that finds
//! its node missing or present, sees everything that was applied before it was sent. So does a
//! read, if `zookeeper_reads` is `linearizable`.

use ringfence_probes::hit;

use super::calls::{self, Reply};
use crate::{
    checkers::{Findings, facts::Facts, marks},
    history::zookeeper::{Answer, Request},
};

pub(crate) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    for connection in &facts.history.zookeeper {
        for call in calls::of_connection(connection) {
            let Some(Reply { at, zxid, answer }) = call.reply else { continue };
            let (since, what) = match call.request {
                _ if matches!(answer, Answer::Failed(_)) => continue,
                Request::Write(_) => (call.sent, "request"),
                Request::Read { .. } if facts.history.zookeeper_reads_linearizably => {
                    hit(marks::ZK_LINEARIZABLE);
                    (call.sent, "request")
                }
                Request::Read { .. } => (connection.greeted, "handshake"),
                _ => continue,
            };
            findings.judged_if("zk_freshness", facts.newest_at(since).is_some());
            if let Some(newest) = facts.newest_at(since).filter(|newest| zxid < *newest) {
                findings.broken(at, format!("revision {newest} was applied before the {what}: {call}"));
            }
        }
    }
}
