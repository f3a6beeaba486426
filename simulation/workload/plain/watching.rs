//! Draws and records raw watches, for both our protocol and etcd's.

use rand::RngExt;
use ringfence_probes::hooks::{READER_MS, THREAD_MS, limit};

use crate::{
    history::{Action, Answer, Awaited, Ended, OpenWait, OpenWatch, Read, Seen, Server, Wants},
    workload::{draw, worker::Worker},
};

/// The keys, the first revision and the kinds of events that a watch asks for.
pub(in crate::workload) struct Subject {
    pub prefix: &'static str,
    /// The prefix is a whole key, with which no other key begins.
    pub is_key: bool,
    pub from: u64,
    pub wants: Wants,
}

impl Subject {
    pub fn draw(worker: &mut Worker) -> Self {
        let weights = &worker.common.weights;
        let key = if weights.keys == 1 { "k/1" } else { "k/2" };
        let busy = match (weights.writers, weights.commands.transactors) {
            (1.., _) => ["k/", key],
            (_, 1..) => ["t/", "t/"],
            _ => ["l/", "e/"],
        };
        let prefix = ["", "", "s/", busy[0], busy[0], busy[1]][worker.below(6)];
        let (newest, compacted) = worker.common.testbed.revisions();
        let from = match worker.below(6) {
            0 | 1 => 0,
            2 => newest + worker.rng.random_range(0..10),
            3 | 4 if compacted > 0 => compacted + worker.rng.random_range(0..2),
            _ => newest.saturating_sub(draw::count(&mut worker.rng, 1, 300)).max(1),
        };
        let wants = [Wants::All, Wants::All, Wants::All, Wants::Puts, Wants::Deletions][worker.below(5)];
        Self { prefix, is_key: prefix == key, from, wants }
    }
}

/// Records an event's previous version as a read at the revision before the event, so that the
/// checker `reads` verifies it.
pub(in crate::workload) fn record_previous(worker: &Worker, key: &str, previous: Option<Seen>, revision: u64) {
    let action = Action::Get { key: key.to_owned(), read: Read::Stale { min_revision: 0 } };
    let answer = Answer::Read { found: previous.into_iter().collect(), revision: revision - 1 };
    worker.begin(action).end(Ended::Ok(answer));
}

/// Records that the worker now waits for a watch's events at this server.
pub(in crate::workload) fn await_events(worker: &Worker, watch: &OpenWatch, server: Server) -> OpenWait {
    // Slow readers and threads leave no bound for the time between two events. Neither does a tiny
    // budget, which other slow readers can use up.
    let is_prompt = [READER_MS, THREAD_MS, "watch-budget-bytes"].into_iter().all(|name| limit(name).is_none());
    worker.recorder().wait(worker.me(), Some(server), Awaited::Events { watch: watch.place(), is_prompt })
}
