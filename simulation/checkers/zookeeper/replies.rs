//! A connection gets one reply for each request, in the order of the requests.

use std::collections::VecDeque;

use crate::{
    checkers::{Findings, facts::Facts},
    history::zookeeper::Message,
};

pub(crate) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    for connection in &facts.history.zookeeper {
        let mut waiting = VecDeque::new();
        for (at, message) in &connection.messages {
            findings.judged_if("zk_replies", matches!(message, Message::Reply { .. }));
            match message {
                Message::Request { xid, .. } => waiting.push_back(xid),
                Message::Reply { xid, .. } if waiting.front() == Some(&xid) => _ = waiting.pop_front(),
                Message::Reply { xid, .. } => {
                    findings.broken(*at, format!("{connection}: reply #{xid} is out of turn; waiting: {waiting:?}"));
                    break;
                }
                Message::Event(..) | Message::Owns { .. } => {}
            }
        }
    }
}
