//! A client's zxids never decrease, even if the client moves to another server. A reply never names
//! a revision that doesn't exist yet, and the reply to `sync` covers everything that was applied
//! before the request.

use super::calls::{self, Reply};
use crate::{
    checkers::{Findings, facts::Facts},
    history::zookeeper::Request,
};

pub(crate) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    for connection in &facts.history.zookeeper {
        let mut seen = connection.last_zxid;
        for call in calls::of_connection(connection) {
            let Some(Reply { at, zxid, .. }) = call.reply else { continue };
            let pongs = connection.pongs.iter().zip(&connection.pong_zxids).take_while(|(then, _)| **then < at);
            seen = pongs.fold(seen, |seen, (_, zxid)| seen.max(*zxid));
            let applied = |at| facts.newest_at(at).unwrap_or_default();
            findings.judged("zk_zxids: order");
            findings.judged_if("zk_zxids: sync", *call.request == Request::Sync);
            if zxid < seen {
                findings.broken(at, format!("the zxid goes back from {seen}: {call}"));
            } else if zxid > applied(at) {
                findings.broken(at, format!("no server has applied this zxid: {call}"));
            } else if *call.request == Request::Sync && zxid < applied(call.sent) {
                findings.broken(at, format!("sync is behind revision {}: {call}", applied(call.sent)));
            }
            seen = seen.max(zxid);
        }
    }
}
