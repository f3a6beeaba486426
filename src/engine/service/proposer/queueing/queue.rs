//! Writes that wait to be proposed, and how they are gathered into one entry.
//!
//! A *group* holds the requests of one call, which stay together, in their order. Each user's
//! groups are sent in order, and users [take turns](crate::proposer::queueing::fairness). A group
//! that certainly wasn't applied goes back to the front of the queue.

use parking_lot::Mutex;
use ringfence_replica::tunable;
use tokio::{sync::Notify, time::Instant};

use super::{cost::KEYS_MAX, fairness::Turns, riding::Ride};
use crate::proposer::group::{Group, Size};

/// Maximum number of requests in one entry. Larger entries are barely cheaper per request, and
/// would make urgent writes wait longer behind the entries in flight.
pub const ENTRY_REQUESTS_MAX: usize = 128;
/// Maximum bytes in one entry, unless a single group is larger. Sending this much takes a few
/// milliseconds at 1 Gbit/s, far below the election timeout.
pub const ENTRY_BYTES_MAX: usize = 1 << 20;

pub struct Queue {
    budget: Size,
    waiting: Mutex<Turns>,
    /// Locked only while `waiting` is.
    ride: Mutex<Ride>,
    changed: Notify,
}

impl Queue {
    pub fn new(budget: Size) -> Self {
        Self { budget, waiting: Mutex::default(), ride: Mutex::default(), changed: Notify::new() }
    }

    /// Appends a group to its origin's sub-queue. If the queue is full, returns the groups that the
    /// caller must refuse: either this group, or the newest groups of the user with the most queued
    /// writes. Forwarded groups are always accepted, since each member has a window for
    /// them.
    #[must_use = "their callers must get an answer"]
    pub fn push(&self, group: Group) -> Vec<Group> {
        let mut waiting = self.waiting.lock();
        let mut refused = Vec::new();
        while !group.is_forwarded() && !waiting.is_empty() && !(waiting.size + group.size()).is_within(self.budget) {
            let Some(last) = waiting.evict_for(&group, self.budget) else {
                refused.push(group);
                return refused;
            };
            refused.push(last);
        }
        let mut ride = self.ride.lock();
        let has_riders = ride.until.is_some();
        ride.arrived(group.arrived, group.may_ride, waiting.is_empty());
        let is_urgent = waiting.is_empty() || group.is_forwarded() || (has_riders && !group.may_ride);
        waiting.push_back(group);
        if is_urgent || waiting.size.fills(entry_max()) {
            self.changed.notify_one();
        }
        refused
    }

    /// Puts groups that certainly weren't applied back at the front of the queue, in their original
    /// order.
    pub fn put_back(&self, groups: Vec<Group>) {
        let mut waiting = self.waiting.lock();
        groups.into_iter().rev().for_each(|group| waiting.push_front(group));
        self.ride.lock().until = None;
        self.changed.notify_one();
    }

    /// Waits until a write arrives that the lane's task must look at. Cancel safe.
    pub async fn changed(&self) {
        self.changed.notified().await;
    }

    /// Takes as many groups as fit into one entry. Takes at least one if the queue isn't empty.
    pub fn gather(&self) -> Vec<Group> {
        self.waiting.lock().take(entry_max())
    }

    /// Removes and returns the groups that match. Each user's groups stay in order.
    pub fn take_where(&self, matches: impl Fn(&Group) -> bool) -> Vec<Group> {
        let mut waiting = self.waiting.lock();
        if waiting.iter().any(&matches) { waiting.take_where(matches) } else { Vec::new() }
    }

    /// The end of the wait for another write, if only [riders](super::riding) are queued.
    pub fn rides_until(&self) -> Option<Instant> {
        let waiting = self.waiting.lock();
        self.ride.lock().until.filter(|_| !waiting.size.fills(entry_max()))
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        self.waiting.lock().iter().map(|group| group.deadline).min()
    }

    pub fn fills_an_entry(&self) -> bool {
        self.waiting.lock().size.fills(entry_max())
    }

    pub fn is_empty(&self) -> bool {
        self.waiting.lock().is_empty()
    }
}

fn entry_max() -> Size {
    Size { requests: tunable("entry-requests", ENTRY_REQUESTS_MAX), bytes: ENTRY_BYTES_MAX, keys: KEYS_MAX }
}
