//! Finds the cluster's outages: the times in which no member could commit.
//!
//! A member can't tell an outage from being cut off. So each one only notes when it last saw the
//! cluster serve. The leader that ends an interruption asks the others for their times: a majority
//! has elected it, so one of them has seen any service in between. Its reports spread the result.

use std::time::Duration;

use ringfence_consensus::{Leadership, Membership};
use ringfence_proto::v1::Period;
use tokio::time::{sleep, timeout};

use super::{reports::exchange, store::History};
use crate::{cluster::status::Account, limits::STATUS_TIMEOUT, proposer::wall_ms};

const CHECK_EVERY: Duration = Duration::from_millis(250);
/// A shorter interruption is an ordinary election.
const OUTAGE_MIN: Duration = Duration::from_secs(2);

pub(super) async fn detect(history: &History, account: &Account) {
    let node = &*account.node;
    let mut applied = 0;
    loop {
        sleep(CHECK_EVERY).await;
        let seen = node.leadership();
        let status = node.status();
        let has_applied = std::mem::replace(&mut applied, status.applied) < status.applied;
        let is_idle = status.last_log <= status.applied && !status.disk_stalled && !node.commits_stall();
        if seen.leader.is_none() || !(has_applied || is_idle) {
            continue;
        }
        let interruption = history.served.lock().ago(history.instance());
        let was_interrupted = interruption.is_none_or(|length| length >= OUTAGE_MIN);
        // A process that was paused still believes in its former leader.
        if was_interrupted && !is_confirmed(node, seen).await {
            continue;
        }
        history.served.lock().note(seen.term);
        if was_interrupted && seen.is_me {
            record(history, node, seen.term, interruption).await;
            history.served.lock().note(seen.term);
        }
    }
}

async fn is_confirmed(node: &dyn Membership, seen: Leadership) -> bool {
    match seen.leader {
        Some(leader) if !seen.is_me => node.forward_read_index(leader, STATUS_TIMEOUT).await.is_ok(),
        _ => matches!(timeout(STATUS_TIMEOUT, node.read_index()).await, Ok(Ok(_))),
    }
}

/// Records the part of this leader's interruption in which no other leader served.
async fn record(history: &History, node: &dyn Membership, term: u64, interruption: Option<Duration>) {
    let to_wall_ms = wall_ms();
    let reports = exchange(history, node, STATUS_TIMEOUT).await;
    let elsewhere = reports.values().flat_map(|report| &report.served).filter(|served| served.term != term);
    let length = elsewhere.map(|served| Duration::from_millis(served.ms_ago)).chain(interruption).min();
    if let Some(length) = length.filter(|length| *length >= OUTAGE_MIN) {
        history.add_outage(Period { from_wall_ms: to_wall_ms.saturating_sub(length.as_millis() as u64), to_wall_ms });
        exchange(history, node, CHECK_EVERY).await;
    }
}
