//! Shares busy keys among the members, which all see each other's failed transactions in the log.
//!
//! A transaction may carry a [`Ticket`]. If it fails, its keys are *reserved*: all other groups
//! hold their writes to them back until a transaction with that ticket succeeds. So quick writers
//! can't starve a long renewal, and members take turns on a lock with many readers.
//!
//! An attempt on a free lock has no ticket, because its loser has nothing left to write. Its keys
//! only count as *contended*. The leader's clients see a release first, and would nearly always
//! win. So a member pauses after it has written a contended key.
//!
//! Both rules only order the attempts. The transactions' comparisons keep them correct.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bytes::Bytes;
use futures::{FutureExt as _, channel::oneshot, future::Shared};
use parking_lot::Mutex;
use ringfence_core::{Command, Compare, Entry, Outcome, Relation, Reply, State, Target, Txn};
use ringfence_replica::Observer;
use tokio::time::{Instant, timeout};

use crate::draft::{compared_keys, took_effect};

/// How long a key counts as contended after a transaction on it has failed.
const CONTENDED_FOR: Duration = Duration::from_secs(1);
/// Maximum number of contended keys, and of reservations. Further conflicts delay nobody.
const TRACKED_MAX: usize = 1024;
/// How long a reservation lasts if its member has died. Each further failure doubles the time,
/// since the member may only be slow.
const RESERVED_FOR: Duration = Duration::from_millis(500);
const RESERVED_FOR_MAX: Duration = Duration::from_secs(4);
/// Times that the state's clock never reaches.
const TICKETS: std::ops::Range<u64> = 1 << 62..1 << 63;

/// Identifies a group in the log. It travels as a comparison with the clock that always holds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Ticket(u64);

impl Ticket {
    pub fn random() -> Self {
        Self(rand::random_range(TICKETS))
    }

    /// Returns the comparison. The caller must be allowed to read `key`.
    pub fn on(self, key: &Bytes) -> Compare {
        Compare::new(key.clone(), Relation::Less, Target::Clock(self.0))
    }

    fn of(txn: &Txn) -> Option<Self> {
        txn.compare.iter().take(2).find_map(|compare| match compare.target {
            Target::Clock(number) if TICKETS.contains(&number) => Some(Self(number)),
            _ => None,
        })
    }
}

#[derive(Default)]
pub struct Conflicts {
    contended: Mutex<BTreeMap<Bytes, Instant>>,
    /// In the order of the log, so that all members agree on who is first.
    reservations: Mutex<Vec<Reservation>>,
}

struct Reservation {
    ticket: Ticket,
    keys: BTreeSet<Bytes>,
    failed_at: Instant,
    lasts: Duration,
    ended: Shared<oneshot::Receiver<()>>,
    _ends: oneshot::Sender<()>,
}

impl Conflicts {
    pub fn is_contended(&self, keys: &[Bytes]) -> bool {
        let contended = self.contended.lock();
        keys.iter().any(|key| contended.get(key).is_some_and(|at| at.elapsed() < CONTENDED_FOR))
    }

    /// Waits for the present reservations of these keys, except for those behind the ticket's own.
    pub async fn wait(&self, own: Ticket, keys: &[Bytes]) {
        let earlier: Vec<_> = {
            let all = self.reservations.lock();
            let earlier = all.iter().take_while(|it| it.ticket != own);
            let in_the_way = earlier.filter(|it| keys.iter().any(|key| it.keys.contains(key)));
            in_the_way.map(|it| (it.ticket, it.ended.clone())).collect()
        };
        for (ticket, ended) in earlier {
            while let Some(left) = self.time_left(ticket)
                && timeout(left, ended.clone()).await.is_err()
            {}
        }
    }

    fn time_left(&self, ticket: Ticket) -> Option<Duration> {
        let all = self.reservations.lock();
        let found = all.iter().find(|it| it.ticket == ticket)?;
        found.lasts.checked_sub(found.failed_at.elapsed()).filter(|left| !left.is_zero())
    }

    fn reserve(&self, ticket: Ticket, keys: BTreeSet<Bytes>) {
        let (mut all, now) = (self.reservations.lock(), Instant::now());
        if let Some(own) = all.iter_mut().find(|it| it.ticket == ticket) {
            (own.keys, own.failed_at, own.lasts) = (keys, now, RESERVED_FOR_MAX.min(2 * own.lasts));
        } else if all.len() < TRACKED_MAX {
            let (ends, ended) = oneshot::channel();
            all.push(Reservation {
                ticket,
                keys,
                failed_at: now,
                lasts: RESERVED_FOR,
                ended: ended.shared(),
                _ends: ends,
            });
        }
    }

    fn contend(&self, keys: impl Iterator<Item = Bytes>) {
        let (mut contended, now) = (self.contended.lock(), Instant::now());
        if contended.len() >= TRACKED_MAX {
            contended.retain(|_, at| now - *at < CONTENDED_FOR);
        }
        let room = TRACKED_MAX - contended.len();
        contended.extend(keys.take(room).map(|key| (key, now)));
    }
}

impl Observer for Conflicts {
    fn applied(&self, _: u64, _: &Outcome) {}

    fn decided(&self, _: u64, _: u64, entry: &Entry, outcome: &Outcome) {
        for (request, reply) in entry.requests.iter().zip(&outcome.replies) {
            let (Command::Txn(txn), Ok(Reply::Txn(reply))) = (&request.command, reply) else { continue };
            // Copy the keys: a slice would keep the whole buffer that it came from in memory.
            let keys =
                compared_keys(txn).filter(|key| key.starts_with(b"redis/")).map(|key| Bytes::copy_from_slice(key));
            match (Ticket::of(txn), took_effect(reply)) {
                (Some(ticket), false) => self.reserve(ticket, keys.collect()),
                (Some(ticket), true) => {
                    self.reservations
                        .lock()
                        .retain(|it| it.ticket != ticket && it.failed_at.elapsed() < RESERVED_FOR_MAX);
                }
                (None, false) => self.contend(keys),
                (None, true) => {}
            }
        }
    }

    fn installed(&self, _: u64, _: &State) {}
}
