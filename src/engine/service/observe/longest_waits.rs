//! The locks with the longest waits, for operators. The result of one search can be shown to many
//! callers.

use bytes::Bytes;
use ringfence_core::{
    ClaimView, Span,
    query::{Queue, QueueSummary},
};

use crate::{
    Service,
    access::authorization::{Need, everything},
};

/// Lock queues, each with its oldest waiter. The queue whose waiter has waited longest comes first.
#[derive(Default)]
pub struct LongestWaits(Vec<(QueueSummary, ClaimView)>);

impl LongestWaits {
    /// Searches the queues of the locally applied state. Call it on a blocking thread.
    pub fn find(service: &Service, limit: usize) -> Self {
        let (_, state) = service.member().replica.state();
        let queued = state.contended_queues_in(&everything());
        let mut names: Vec<_> = queued
            .filter_map(|queue| Some((queue.claims().nth(queue.owning())?.claimed_wall_ms, queue.name)))
            .collect();
        names.sort_unstable();
        let waits = names.into_iter().take(limit).filter_map(|(_, name)| {
            let mut queue = state.read(&Queue { name: name.clone(), limit: 1 }).ok()?;
            let (owner, owners, waiting) = (queue.owners.pop()?, queue.owning, queue.waiting);
            Some((QueueSummary { name: name.clone(), owner, owners, waiting }, queue.waiters.pop()?))
        });
        Self(waits.collect())
    }

    /// When the longest wait began. The time reveals no lock name, so reading it needs no
    /// permission.
    pub fn since_wall_ms(&self) -> Option<u64> {
        self.0.first().map(|(_, waiter)| waiter.claimed_wall_ms)
    }

    /// Returns the waits, if this caller may list all locks.
    pub fn shown_to(&self, caller: &Service) -> Option<&[(QueueSummary, ClaimView)]> {
        // Don't audit a failed check: the request still succeeds, only without this list.
        caller.is_allowed(&Need::See(Span::Prefix(Bytes::new()))).then_some(&self.0)
    }
}
