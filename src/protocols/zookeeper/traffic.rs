//! Counts messages and measures their latency, for metrics and for ZooKeeper's four-letter
//! commands.

use std::time::Duration;

use ringfence_service::{
    metrics::{Outcome, ZOOKEEPER},
    proposer::wall_ms,
};
use ringfence_zookeeper_wire::op;

/// The counters of one connection, or their sums over several connections.
#[derive(Clone, Copy, Default)]
pub struct Traffic {
    pub received: u64,
    pub sent: u64,
    pub queued: usize,
    /// The connection's last reply. Unused in a sum over several connections.
    pub last: LastReply,
    answered: u64,
    latency_sum: Duration,
    latency_min: Option<Duration>,
    latency_max: Duration,
}

/// A connection's last reply.
#[derive(Clone, Copy, Default)]
pub struct LastReply {
    op: Option<i32>,
    /// The xid of the last ordinary request. Reserved xids, such as that of pings, are skipped.
    pub xid: i32,
    pub zxid: i64,
    pub wall_ms: u64,
    pub latency: Duration,
}

impl LastReply {
    pub fn note(&mut self, op: i32, xid: i32, zxid: i64, latency: Duration) {
        *self = Self { op: Some(op), xid: if xid < 0 { self.xid } else { xid }, zxid, wall_ms: wall_ms(), latency };
    }

    /// Returns ZooKeeper's short name for the operation.
    pub fn operation(&self) -> String {
        match self.op {
            None => "SESS".to_owned(),
            Some(op::PING) => "PING".to_owned(),
            Some(op) => format!("{:.4}", method(op).to_ascii_uppercase()),
        }
    }
}

impl Traffic {
    /// Counts a reply.
    pub fn reply(&mut self, op: i32, outcome: Outcome, latency: Duration) {
        ZOOKEEPER.ended(method(op), outcome, latency);
        let (latency_sum, latency_min, latency_max) = (latency, Some(latency), latency);
        self.add(&Self { sent: 1, answered: 1, latency_sum, latency_min, latency_max, ..Self::default() });
    }

    pub fn add(&mut self, other: &Self) {
        self.received += other.received;
        self.sent += other.sent;
        self.queued += other.queued;
        self.answered += other.answered;
        self.latency_sum += other.latency_sum;
        self.latency_min = self.latency_min.into_iter().chain(other.latency_min).min();
        self.latency_max = self.latency_max.max(other.latency_max);
    }

    /// Returns the minimum, mean and maximum latency in milliseconds.
    pub fn latency_ms(&self) -> (u128, f64, u128) {
        let mean = self.latency_sum.as_secs_f64() * 1000.0 / self.answered.max(1) as f64;
        (self.latency_min.unwrap_or_default().as_millis(), mean, self.latency_max.as_millis())
    }
}

/// Returns an operation's label in metrics. Variants of an operation share one label.
pub fn method(op: i32) -> &'static str {
    match op {
        op::CREATE | op::CREATE2 | op::CREATE_CONTAINER | op::CREATE_TTL => "create",
        op::DELETE => "delete",
        op::EXISTS => "exists",
        op::GET_DATA => "getData",
        op::SET_DATA => "setData",
        op::GET_ACL => "getACL",
        op::SET_ACL => "setACL",
        op::GET_CHILDREN | op::GET_CHILDREN2 => "getChildren",
        op::SYNC => "sync",
        op::CHECK => "check",
        op::MULTI => "multi",
        op::MULTI_READ => "multiRead",
        op::CHECK_WATCHES => "checkWatches",
        op::REMOVE_WATCHES => "removeWatches",
        op::AUTH | op::SASL => "auth",
        op::SET_WATCHES | op::SET_WATCHES2 => "setWatches",
        op::GET_EPHEMERALS => "getEphemerals",
        op::GET_ALL_CHILDREN_NUMBER => "getAllChildrenNumber",
        op::ADD_WATCH => "addWatch",
        op::WHO_AM_I => "whoAmI",
        op::CLOSE_SESSION => "closeSession",
        _ => "unknown",
    }
}
