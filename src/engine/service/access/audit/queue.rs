//! The queue of audit events that wait for the writer thread.

use std::{sync::Arc, time::Duration};

use parking_lot::{Condvar, Mutex};

use super::Event;

/// Maximum size of the queue. That is room for over ten thousand lines, enough to ride out a slow
/// disk.
const WAITING_BYTES_MAX: usize = 8 << 20;

/// Accepts audit events. Clones share one trail, which closes when the last clone is dropped.
#[derive(Clone, Default)]
pub struct Trail(Arc<Sender>);

/// The sending end of the queue. Dropping it stops the writer thread.
#[derive(Default)]
struct Sender(Arc<Queue>);

impl Drop for Sender {
    fn drop(&mut self) {
        self.0.waiting.lock().ending = true;
        self.0.changed.notify_all();
    }
}

#[derive(Default)]
pub struct Queue {
    waiting: Mutex<Waiting>,
    changed: Condvar,
}

#[derive(Default)]
struct Waiting {
    batch: Batch,
    bytes: usize,
    ending: bool,
    ended: bool,
}

/// The events that the writer takes from the queue in one go.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Batch {
    pub events: Vec<Event>,
    /// The number of events that were dropped because the queue was full.
    pub dropped: u64,
    /// This batch and earlier ones hold the events of all log entries up to this index.
    pub index: Option<u64>,
}

impl Trail {
    /// Records an event that a request caused.
    pub(super) fn record(&self, event: Event) {
        // Refusals may fill only half of the queue, so that a flood of refusals can't push out
        // other events.
        let capacity = if event.event == "refused" { WAITING_BYTES_MAX / 2 } else { WAITING_BYTES_MAX };
        self.push([event], capacity, None);
    }

    /// Records the events of the log entry at this index.
    pub(super) fn record_entry(&self, index: u64, events: Vec<Event>) {
        self.push(events, WAITING_BYTES_MAX, Some(index));
    }

    fn push(&self, events: impl IntoIterator<Item = Event>, capacity: usize, index: Option<u64>) {
        let queue = &self.0.0;
        let mut waiting = queue.waiting.lock();
        for event in events {
            let weight = event.weight();
            if waiting.bytes + weight > capacity {
                waiting.batch.dropped += 1;
            } else {
                waiting.bytes += weight;
                waiting.batch.events.push(event);
            }
        }
        waiting.batch.index = index.or(waiting.batch.index);
        drop(waiting);
        queue.changed.notify_all();
    }

    pub fn queue(&self) -> Arc<Queue> {
        self.0.0.clone()
    }

    /// Closes the trail, and waits up to `patience` until all queued events are written. Events
    /// that are recorded afterwards are lost.
    pub fn end(&self, patience: Duration) {
        let queue = &self.0.0;
        let mut waiting = queue.waiting.lock();
        waiting.ending = true;
        queue.changed.notify_all();
        queue.changed.wait_while_for(&mut waiting, |waiting| !waiting.ended, patience);
    }
}

impl Queue {
    /// Blocks until there is a batch to write. Returns `None` once the trail is closed.
    pub fn next(&self) -> Option<Batch> {
        let mut waiting = self.waiting.lock();
        self.changed.wait_while(&mut waiting, |waiting| waiting.batch == Batch::default() && !waiting.ending);
        waiting.bytes = 0;
        let batch = std::mem::take(&mut waiting.batch);
        (batch != Batch::default()).then_some(batch)
    }

    /// Takes the queued events without blocking.
    #[cfg(test)]
    pub fn next_now(&self) -> Option<Batch> {
        let is_empty = self.waiting.lock().batch == Batch::default();
        if is_empty { None } else { self.next() }
    }

    pub fn ended(&self) {
        self.waiting.lock().ended = true;
        self.changed.notify_all();
    }
}
