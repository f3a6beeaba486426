//! Per-key mutexes, called *turns*, which make a member's jobs write a key one after another.
//!
//! Without turns, every client that polls a lock would propose a write each time the lock is
//! released. With turns, each member proposes only one write. The leader's clients see a release
//! first, and would nearly always win the lock. So after a member has written a key that other
//! members also want, that member delays its next job on the key.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use parking_lot::Mutex;
use ringfence_core::{Command, Entry, Outcome, Reply, Span, State};
use ringfence_replica::Observer;
use tokio::{sync::OwnedMutexGuard, time::Instant};

use crate::job::took_effect;

/// How long a key counts as contended after a transaction on it has failed.
const CONTENDED_FOR: Duration = Duration::from_secs(1);
/// Maximum number of contended keys that a member tracks. Jobs on further keys still take turns,
/// but don't pause for other members.
const CONTENDED_MAX: usize = 1024;

type Queue = Arc<tokio::sync::Mutex<()>>;

#[derive(Default)]
pub struct Turns {
    /// Each key's mutex, with the number of jobs that hold it or wait for it.
    queues: Mutex<BTreeMap<Bytes, (Queue, usize)>>,
    conflicts: Mutex<BTreeMap<Bytes, Instant>>,
}

/// A job's exclusive access to its keys on this member. Dropping the turn releases the keys.
pub struct Turn {
    turns: Arc<Turns>,
    keys: Vec<Bytes>,
    guards: Vec<OwnedMutexGuard<()>>,
}

impl Turns {
    /// Waits for exclusive access to all these keys. They must be sorted, or two jobs could
    /// deadlock. Cancel safe.
    pub async fn take(self: &Arc<Self>, keys: &[Bytes]) -> Turn {
        let mut turn = Turn { turns: self.clone(), keys: Vec::new(), guards: Vec::new() };
        for key in keys {
            let queue = {
                let mut queues = self.queues.lock();
                let (queue, jobs) = queues.entry(key.clone()).or_default();
                *jobs += 1;
                queue.clone()
            };
            turn.keys.push(key.clone());
            turn.guards.push(queue.lock_owned().await);
        }
        turn
    }
}

impl Turn {
    pub fn is_contended(&self) -> bool {
        let conflicts = self.turns.conflicts.lock();
        self.keys.iter().any(|key| conflicts.get(key).is_some_and(|at| at.elapsed() < CONTENDED_FOR))
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.guards.clear();
        let mut queues = self.turns.queues.lock();
        for key in &self.keys {
            match queues.get_mut(key) {
                Some((_, jobs @ 2..)) => *jobs -= 1,
                _ => drop(queues.remove(key)),
            }
        }
    }
}

impl Observer for Turns {
    fn applied(&self, _: u64, _: &Outcome) {}

    fn decided(&self, _: u64, _: u64, entry: &Entry, outcome: &Outcome) {
        for (request, reply) in entry.requests.iter().zip(&outcome.replies) {
            let (Command::Txn(txn), Ok(Reply::Txn(reply))) = (&request.command, reply) else { continue };
            if took_effect(reply) {
                continue;
            }
            let (mut conflicts, now) = (self.conflicts.lock(), Instant::now());
            if conflicts.len() >= CONTENDED_MAX {
                conflicts.retain(|_, at| now - *at < CONTENDED_FOR);
            }
            for compare in &txn.compare {
                if let Span::Key(key) = &compare.span
                    && key.starts_with(b"redis/")
                    && conflicts.len() < CONTENDED_MAX
                {
                    // Copy the key: a slice would keep the whole buffer that it came from in
                    // memory.
                    conflicts.insert(Bytes::copy_from_slice(key), now);
                }
            }
        }
    }

    fn installed(&self, _: u64, _: &State) {}
}
