//! Keeps the state within its [bound](StateBound). The leader refuses requests that would exceed
//! the bound, before they enter the log.
//!
//! Near the bound the leader applies each request to a clone of the state, to measure its exact
//! growth. Overwriting a value with one of the same size adds nothing, and neither does a failed
//! comparison or a retry. The growth of a request in flight is reserved until the request is
//! applied, so that concurrent writers can't exceed the bound together. Far from the bound nothing
//! is measured.
//!
//! Renewals, and requests that free memory, are always allowed. Locks, elections and sessions may
//! exceed the bound by an eighth, so that coordination continues when another client has filled the
//! state with keys. Redis' [unlocks](ringfence_core::Compare::lock_upkeep) have another eighth.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use parking_lot::Mutex;
use ringfence_core::{
    Command, Entry, Refusal, Request, SessionId, State,
    query::Memory,
    tree::{Action, Lifetime, TreeOp},
};
use ringfence_replica::Replica;
use tokio::time::sleep;

use crate::limits::state_bound::{Bound, StateBound};
use crate::proposer::{PATIENCE, Replies, WriteError};

/// An upper bound on the bytes in flight. While the state is at least this far below its limit,
/// requests are admitted without measuring them.
const UNCOUNTED_BYTES: u64 = 64 << 20;

/// Refuses requests that would grow the state beyond its memory limit.
pub struct Quota {
    bound: StateBound,
    replica: Arc<Replica>,
    underway: Arc<Mutex<Underway>>,
    /// Set when a request is refused, and cleared once the state is no longer nearly full. This
    /// flag keeps the warning from being logged repeatedly.
    full: AtomicBool,
    /// The state's lowest size since it exceeded the bound, or `u64::MAX` within the bound. The
    /// unlocks' reserve begins there, because a lowered bound can be far below the state's size.
    floor: AtomicU64,
}

/// A request's session and sequence number.
type Id = (SessionId, u64);

/// Requests that were admitted close to the bound, and whose outcome isn't known yet.
#[derive(Default)]
struct Underway {
    bytes: u64,
    ids: BTreeSet<Id>,
}

/// A batch's reservation in [`Underway`]. It is released when this guard is dropped.
struct Reserved {
    underway: Arc<Mutex<Underway>>,
    bytes: u64,
    ids: Vec<Id>,
}

impl Drop for Reserved {
    fn drop(&mut self) {
        let mut underway = self.underway.lock();
        underway.bytes -= self.bytes;
        for id in &self.ids {
            underway.ids.remove(id);
        }
    }
}

/// The result of checking an entry's requests against the quota. Some requests may have been
/// refused.
#[derive(Default)]
pub struct Admitted {
    pub requests: Vec<Request>,
    /// The positions of the refused requests, in order, with their refusals.
    refused: Vec<(usize, Refusal)>,
    reserved: Option<Reserved>,
}

impl Admitted {
    /// Merges the refusals into the replies of the admitted requests.
    pub fn replies(&self, mut replies: Replies) -> Replies {
        let refused = &self.refused;
        #[cfg(madsim)]
        if refused.len() > 1 && !replies.is_empty() {
            ringfence_probes::hit(ringfence_probes::marks::SEVERAL_REFUSED);
        }
        #[cfg(madsim)]
        ringfence_probes::plant!(RefusalsMisplaced => let refused = &Vec::from_iter(refused.iter().rev().cloned()));
        for (place, refusal) in refused {
            replies.insert((*place).min(replies.len()), Err(refusal.clone()));
        }
        replies
    }

    /// Keeps the reservation for a while after an unknown outcome, because the requests may still
    /// be applied.
    pub fn outcome_unknown(self) {
        if let Some(reserved) = self.reserved {
            ringfence_replica::spawn(async move {
                sleep(PATIENCE).await;
                drop(reserved);
            });
        }
    }
}

impl Quota {
    pub fn new(replica: Arc<Replica>, bound: StateBound) -> Self {
        Self { bound, replica, underway: Arc::default(), full: AtomicBool::new(false), floor: AtomicU64::new(u64::MAX) }
    }

    /// Admits the requests that fit within the state's memory limit, and refuses the others.
    pub fn admit(&self, requests: Vec<Request>) -> Admitted {
        let used = self.replica.memory().total();
        let bound = self.bound.now();
        if bound.as_ref().is_none_or(|bound| used <= bound.bytes) {
            self.floor.store(u64::MAX, Ordering::Relaxed);
        }
        match bound.filter(|bound| used.saturating_add(UNCOUNTED_BYTES) > bound.bytes) {
            Some(bound) => self.count(bound, used, requests),
            None => {
                self.note_not_full();
                Admitted { requests, ..Admitted::default() }
            }
        }
    }

    fn count(&self, bound: Bound, used: u64, requests: Vec<Request>) -> Admitted {
        let floor = if used > bound.bytes { self.floor.fetch_min(used, Ordering::Relaxed).min(used) } else { 0 };
        let (_, mut state) = self.replica.state();
        let mut reserved = Reserved { underway: self.underway.clone(), bytes: 0, ids: Vec::new() };
        let mut underway = self.underway.lock();
        let mut admitted = Admitted::default();
        for (place, request) in requests.into_iter().enumerate() {
            let (after, growth) = tried(&state, &request);
            // Always admit a retry of a request in flight: the retry uses no more memory, because
            // it only gets the first attempt's stored reply.
            let id = request.id.map(|id| (id.session, id.sequence));
            let is_known = id.is_some_and(|id| underway.ids.contains(&id));
            let limit = growth.limit(&request, bound.bytes, floor.max(bound.bytes));
            if is_known || growth.is_none() || underway.bytes.saturating_add(growth.total) <= limit {
                reserved.bytes += growth.bytes;
                reserved.ids.extend(id.filter(|_| !is_known));
                state = after;
                admitted.requests.push(request);
            } else {
                admitted.refused.push((place, WriteError::full_refusal(bound.bytes, used)));
            }
        }
        underway.bytes += reserved.bytes;
        underway.ids.extend(&reserved.ids);
        drop(underway);
        admitted.reserved = Some(reserved);
        if !admitted.refused.is_empty() && !self.full.swap(true, Ordering::Relaxed) {
            let Bound { bytes, member } = bound;
            tracing::warn!(used, bytes, member, "the state is full: keys are refused until some are deleted");
        } else if used < bound.bytes - bound.bytes / 16 {
            self.note_not_full();
        }
        admitted
    }

    fn note_not_full(&self) {
        if self.full.load(Ordering::Relaxed) && self.full.swap(false, Ordering::Relaxed) {
            tracing::info!("the state has room again");
        }
    }
}

/// A request's effect on the state's memory.
struct Growth {
    /// The state's size after the request, in bytes.
    total: u64,
    bytes: u64,
    /// Whether the live keys grow or shrink.
    keys: std::cmp::Ordering,
}

impl Growth {
    fn is_none(&self) -> bool {
        self.bytes == 0 || self.keys.is_lt()
    }

    /// Returns the size up to which this request may grow the state.
    fn limit(&self, Request { command, id, .. }: &Request, bound: u64, floor: u64) -> u64 {
        if matches!(command, Command::Txn(txn) if txn.is_lock_upkeep()) {
            // Stored replies can fill the first eighth. The member then resends without an id.
            return if id.is_some() { bound.saturating_add(bound / 8) } else { floor.saturating_add(floor / 4) };
        }
        let is_key = self.keys.is_gt()
            && match command {
                Command::Txn(_) => true,
                // Treat ephemeral nodes as locks and not as keys, since ZooKeeper's lock recipes
                // are built on them.
                Command::Tree(tree) => !matches!(
                    tree.ops[..],
                    [TreeOp { action: Action::Create { lifetime: Lifetime::Ephemeral, .. }, .. }]
                ),
                _ => false,
            };
        if is_key { bound } else { bound.saturating_add(bound / 8) }
    }
}

/// Applies a request to a clone of the state, and returns the clone and how much it grew.
fn tried(state: &State, request: &Request) -> (State, Growth) {
    let memory = |state: &State| state.read(&Memory).unwrap_or_default();
    let mut after = state.clone();
    after.apply(&Entry { requests: vec![request.clone()], ..Entry::default() });
    // Discard what the simulation's probes recorded, because a trial run isn't a real log entry.
    #[cfg(madsim)]
    drop(ringfence_probes::effects::take());
    let (before, now) = (memory(state), memory(&after));
    let bytes = now.total().saturating_sub(before.total());
    (after, Growth { total: now.total(), bytes, keys: now.keys.cmp(&before.keys) })
}

#[cfg(test)]
#[path = "quota_tests.rs"]
mod tests;
