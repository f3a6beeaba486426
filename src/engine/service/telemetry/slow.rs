//! Logs slow requests, with a breakdown of where the time went.
//!
//! Time spent waiting for a lock never counts as slow. The writes that a lock call makes are timed
//! like any other write.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use parking_lot::Mutex;
use ringfence_core::{Command, Op, Request, Span, Txn};
use ringfence_metrics::{APPLIED, SYNCED};
use tokio::time::Instant;

/// Maximum log lines per second. Further slow requests in that second are only counted.
const LINES_MAX: u32 = 5;
/// Maximum bytes of a key or name in a log line.
const NAME_BYTES_MAX: usize = 100;

#[derive(Default)]
pub struct SlowLog {
    /// The threshold in milliseconds; 0 turns the log off.
    limit_ms: AtomicU64,
    said: Mutex<Said>,
}

/// The state of the log's rate limit: the lines logged in the current second, and those suppressed.
#[derive(Default)]
struct Said {
    since: Option<Instant>,
    lines: u32,
    left_out: u64,
}

/// The member that proposed an entry.
#[derive(Clone, Copy, Debug)]
pub enum Way {
    /// This member, as the leader. Holds the entry's index.
    Here(u64),
    /// Another member, which is the leader. Holds the leader's id.
    There(u64),
}

impl SlowLog {
    /// Sets the threshold above which a request is logged as slow; 0 turns the log off.
    pub fn set_limit_ms(&self, limit_ms: u64) {
        self.limit_ms.store(limit_ms, Ordering::Relaxed);
    }

    fn is_slow(&self, time: Duration) -> bool {
        let limit_ms = self.limit_ms.load(Ordering::Relaxed);
        limit_ms > 0 && time > Duration::from_millis(limit_ms)
    }

    /// Logs a write if it was slow. `queue` is how long the write waited to be proposed, and
    /// `commit` is the time from the proposal until the write was applied.
    pub fn write(&self, requests: &[Request], queue: Duration, commit: Duration, way: Way) {
        if !self.is_slow(queue + commit) {
            return;
        }
        let Some(left_out) = self.turn(Instant::now()) else { return };
        let (what, name) = requests.first().map(|request| subject(&request.command)).unwrap_or_default();
        let name = String::from_utf8_lossy(name.get(..NAME_BYTES_MAX).unwrap_or(name));
        let (took_ms, queue_ms) = (ms(queue + commit), ms(queue));
        match way {
            Way::Here(index) => {
                let (sync_ms, apply_ms) = (SYNCED.with(index).map(ms), APPLIED.with(index).map(ms));
                let commit_ms = ms(commit);
                tracing::warn!(what, ?name, took_ms, queue_ms, commit_ms, sync_ms, apply_ms, left_out, "a slow write");
            }
            Way::There(leader) => {
                let leader_ms = ms(commit);
                tracing::warn!(what, ?name, took_ms, queue_ms, leader, leader_ms, left_out, "a slow write");
            }
        }
    }

    /// Logs a linearizable read if it was slow. `confirm` is how long the read waited for the read
    /// index, and `apply` is how long it then waited for this member to apply that index.
    pub fn read(&self, confirm: Duration, apply: Duration) {
        if self.is_slow(confirm + apply)
            && let Some(left_out) = self.turn(Instant::now())
        {
            let (took_ms, confirm_ms, apply_ms) = (ms(confirm + apply), ms(confirm), ms(apply));
            tracing::warn!(took_ms, confirm_ms, apply_ms, left_out, "a slow read");
        }
    }

    /// Returns the number of lines suppressed since the last logged line, or `None` if the rate
    /// limit allows no line now.
    fn turn(&self, now: Instant) -> Option<u64> {
        let mut said = self.said.lock();
        if said.since.is_none_or(|since| now - since >= Duration::from_secs(1)) {
            (said.since, said.lines) = (Some(now), 0);
        }
        if said.lines == LINES_MAX {
            said.left_out += 1;
            return None;
        }
        said.lines += 1;
        Some(std::mem::take(&mut said.left_out))
    }
}

fn ms(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// Returns a command's verb and its first key or name.
fn subject(command: &Command) -> (&'static str, &[u8]) {
    match command {
        Command::Txn(txn) => of_txn(txn),
        Command::Tree(tree) => ("change nodes", tree.ops.first().map_or(&[], |op| &op.path)),
        Command::Claim(claim) => ("claim", &claim.name),
        Command::Release { name, .. } | Command::ForceRelease { name, .. } => ("release", name),
        Command::Withdraw(claims) | Command::Requeue(claims) => {
            ("release", claims.names.first().map_or(&[], |name| name))
        }
        Command::SetPermits { name, .. } => ("permits", name),
        Command::Proclaim { name, .. } => ("proclaim", name),
        Command::OpenSession(session) => ("open session", session.owner.as_bytes()),
        Command::RenewSessions { .. } => ("renew sessions", &[]),
        Command::AttachSession { .. } => ("attach session", &[]),
        Command::AdoptSession { .. } => ("adopt session", &[]),
        Command::CloseSession { .. } => ("close session", &[]),
        Command::Compact { .. } => ("compact", &[]),
        Command::ChangeAccess(_) => ("change access", &[]),
        Command::AdvanceRevision { .. } | Command::RaiseLevel { .. } | Command::SetInstance { .. } => ("upkeep", &[]),
    }
}

fn of_txn(txn: &Txn) -> (&'static str, &[u8]) {
    let (what, key) = match txn.then.first() {
        Some(Op::Put(put)) => ("put", &put.key),
        Some(Op::Delete(delete)) => match &delete.span {
            Span::Key(key) | Span::Prefix(key) | Span::From(key) | Span::Between { start: key, .. } => ("delete", key),
        },
        _ => return ("transaction", &[]),
    };
    let is_one = txn.then.len() == 1 && txn.compare.is_empty();
    (if is_one { what } else { "transaction" }, key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_requests_over_the_threshold_are_slow() {
        let log = SlowLog::default();
        assert!(!log.is_slow(Duration::from_secs(1000)), "none is set");
        log.set_limit_ms(100);
        assert!(!log.is_slow(Duration::from_millis(100)));
        assert!(log.is_slow(Duration::from_millis(101)));
    }

    #[test]
    fn lines_are_rate_limited_and_report_the_suppressed_count() {
        let (log, begun) = (SlowLog::default(), Instant::now());
        let lines = (0..LINES_MAX + 3).filter(|_| log.turn(begun).is_some()).count();
        assert_eq!(lines, LINES_MAX as usize);
        let later = begun + Duration::from_secs(1);
        assert_eq!([log.turn(later), log.turn(later)], [Some(3), Some(0)]);
    }
}
