//! Writes that wait to be proposed, and how they are gathered into one entry.
//!
//! A *group* holds the requests of one call, which stay together, in their order. Each user's
//! groups are sent in order, and users [take turns](super::turns). A group that certainly wasn't
//! applied goes back to the front of the queue.

use parking_lot::Mutex;
use ringfence_replica::BatchDelay;
use tokio::{
    sync::Notify,
    task::yield_now,
    time::{Instant, timeout},
};

use super::{
    group::{Group, Size},
    turns::Turns,
};

/// Maximum number of requests in one entry. Larger entries are barely cheaper per request, and
/// would make urgent writes wait longer behind the entries in flight.
pub const ENTRY_REQUESTS_MAX: usize = 128;
/// Maximum bytes in one entry, unless a single group is larger. Sending this much takes a few
/// milliseconds at 1 Gbit/s, far below the election timeout.
pub const ENTRY_BYTES_MAX: usize = 1 << 20;

/// The groups that wait.
pub struct Queue {
    budget: Size,
    waiting: Mutex<Waiting>,
    /// Wakes the proposer once the queue holds the number of requests that it waits for.
    assembled: Notify,
}

#[derive(Default)]
struct Waiting {
    turns: Turns,
    delay: BatchDelay,
    /// The number of queued requests that a runner is waiting for before it sends the next batch.
    wanted: Option<usize>,
}

impl Queue {
    /// Creates an empty queue with this size limit.
    pub fn new(budget: Size) -> Self {
        Self { budget, waiting: Mutex::default(), assembled: Notify::new() }
    }

    /// Appends a group to its origin's sub-queue. If the queue is full, returns the groups that the
    /// caller must refuse: either this group, or the newest groups of the user with the most queued
    /// writes. Forwarded groups are always accepted, since each member has only a few batches in
    /// flight.
    #[must_use = "their callers must get an answer"]
    pub fn push(&self, group: Group) -> Vec<Group> {
        let mut waiting = self.waiting.lock();
        let mut refused = Vec::new();
        while !group.is_forwarded()
            && !waiting.turns.is_empty()
            && !(waiting.turns.size() + group.size()).is_within(self.budget)
        {
            let Some(last) = waiting.turns.evict_for(&group, self.budget) else {
                refused.push(group);
                return refused;
            };
            refused.push(last);
        }
        waiting.turns.push_back(group);
        if waiting.wanted.is_some_and(|wanted| waiting.turns.size().requests >= wanted) {
            waiting.wanted = None;
            self.assembled.notify_one();
        }
        refused
    }

    /// Puts groups that certainly weren't applied back at the front of the queue, in their original
    /// order.
    pub fn put_back(&self, groups: Vec<Group>) {
        let mut waiting = self.waiting.lock();
        groups.into_iter().rev().for_each(|group| waiting.turns.push_front(group));
    }

    /// Records that `requests` requests are about to be answered, and that their answers unblock
    /// `unblocked` callers.
    pub fn answered(&self, requests: usize, unblocked: usize) {
        let mut waiting = self.waiting.lock();
        let others = waiting.turns.size().requests;
        waiting.delay.answered(requests, unblocked, others, Instant::now());
    }

    /// Waits for the callers that were just answered to write again, if that pays off: see
    /// [`BatchDelay`]. Cancel safe.
    pub async fn assemble(&self) {
        loop {
            let left = {
                let (mut waiting, now) = (self.waiting.lock(), Instant::now());
                let there = waiting.turns.size().requests;
                let wanted = waiting.delay.target(now).map(|(wanted, until)| (wanted.min(ENTRY_REQUESTS_MAX), until));
                let Some((wanted, until)) = wanted.filter(|(wanted, _)| there < *wanted) else {
                    waiting.wanted = None;
                    waiting.delay.leaves(now);
                    return;
                };
                waiting.wanted = Some(wanted);
                until - now
            };
            // A wake-up doesn't prove that the batch is complete: another runner may have taken the
            // queued writes, or the notification may be left over from an earlier wait. So the loop
            // checks again.
            if timeout(left, self.assembled.notified()).await.is_err() {
                // Yield once, so that requests which are already in socket buffers get queued
                // before the queue is counted.
                yield_now().await;
                let mut waiting = self.waiting.lock();
                let there = waiting.turns.size().requests;
                waiting.delay.extend(there, Instant::now());
            }
        }
    }

    /// Takes as many groups as fit into one entry. Takes at least one if the queue isn't empty.
    pub fn gather(&self) -> Vec<Group> {
        self.waiting.lock().turns.take(Size { requests: ENTRY_REQUESTS_MAX, bytes: ENTRY_BYTES_MAX })
    }

    /// Removes and returns the groups that match. Each user's groups stay in order.
    pub fn take_where(&self, matches: impl Fn(&Group) -> bool) -> Vec<Group> {
        let mut waiting = self.waiting.lock();
        if waiting.turns.iter().any(&matches) { waiting.turns.take_where(matches) } else { Vec::new() }
    }

    /// The earliest deadline of the queued groups.
    pub fn next_deadline(&self) -> Option<Instant> {
        self.waiting.lock().turns.iter().map(|group| group.deadline).min()
    }

    /// Whether the queued writes fill an entry.
    pub fn fills_an_entry(&self) -> bool {
        let size = self.waiting.lock().turns.size();
        size.requests >= ENTRY_REQUESTS_MAX || size.bytes >= ENTRY_BYTES_MAX
    }

    /// Whether the queue is empty.
    pub fn is_empty(&self) -> bool {
        self.waiting.lock().turns.is_empty()
    }
}
