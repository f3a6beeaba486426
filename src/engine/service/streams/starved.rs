//! The watches of one stream whose next messages wait for memory. The stream's other watches go on
//! meanwhile, so that a large value never delays the news of a lock.

use std::collections::{BTreeSet, VecDeque};

use futures::future::BoxFuture;

use crate::{limits::budget::Share, watch::Outbox};

#[derive(Default)]
pub(super) struct Starved {
    /// Each watch's number, with the bytes that it needs.
    queue: VecDeque<(u64, usize)>,
    present: BTreeSet<u64>,
    /// The wait of the first watch.
    reserving: Option<BoxFuture<'static, Share>>,
}

impl Starved {
    /// Queues a watch at the end, unless it is already queued.
    pub fn add(&mut self, number: u64, bytes: usize) {
        if self.present.insert(number) {
            self.queue.push_back((number, bytes));
        }
    }

    /// Waits until the first watch has its memory. Cancelling it keeps that watch's place.
    pub async fn next(&mut self, outbox: &Outbox) -> (u64, Share) {
        let Some(&(number, bytes)) = self.queue.front() else { return std::future::pending().await };
        let share = self.reserving.get_or_insert_with(|| outbox.reserve(bytes)).await;
        self.reserving = None;
        self.queue.pop_front();
        self.present.remove(&number);
        (number, share)
    }
}
