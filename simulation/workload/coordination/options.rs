//! Draws the options of a candidate. Each may also be absent, because a default is code too.

use std::time::Duration;

use ringfence_client::{Candidate, LatchBuilder};

use crate::workload::worker::Worker;

#[derive(Default)]
pub(super) struct Options {
    pub priority: Option<u16>,
    pub ttl: Option<Duration>,
    pub yield_after: Option<Duration>,
    /// The time after which the campaign shuts down.
    pub until: Option<Duration>,
    pub value: Option<String>,
    pub owner: Option<String>,
    pub grace: Option<Duration>,
    pub max_hold: Option<Duration>,
    pub max_idle: Option<Duration>,
    pub interrupt: Option<bool>,
    pub keep_going: Option<()>,
}

impl Options {
    pub fn draw(worker: &mut Worker) -> Self {
        Self {
            priority: worker.maybe(0.8, |worker| worker.below(4) as u16),
            // The default is long, so a dead leader would leave little time for other terms.
            ttl: worker.maybe(0.9, Worker::ttl),
            yield_after: worker.maybe(0.5, |worker| worker.time(1.0, 1_000.0)),
            until: worker.maybe(0.3, |worker| worker.time(200.0, 8_000.0)),
            value: worker.maybe(0.5, |worker| worker.value()),
            owner: worker.maybe(0.5, |worker| format!("client {}", worker.me())),
            grace: worker.maybe(0.5, |worker| worker.time(1.0, 1_000.0)),
            max_hold: worker.maybe(0.2, |worker| worker.time(200.0, 4_000.0)),
            max_idle: worker.maybe(0.2, |worker| worker.time(50.0, 2_000.0)),
            interrupt: worker.maybe(0.5, |worker| worker.chance(0.5)),
            keep_going: worker.maybe(0.5, |_| ()),
        }
    }

    /// Sets the options that a latch has.
    pub fn of_latch(&self, latch: LatchBuilder) -> LatchBuilder {
        let latch = self.priority.into_iter().fold(latch, LatchBuilder::priority);
        let latch = self.ttl.into_iter().fold(latch, LatchBuilder::ttl);
        let latch = self.value.iter().fold(latch, LatchBuilder::value);
        self.owner.iter().fold(latch, LatchBuilder::owner)
    }

    /// Sets all options but `until`, whose signal the caller needs too.
    pub fn of_candidate(&self, candidate: Candidate) -> Candidate {
        let candidate = self.priority.into_iter().fold(candidate, Candidate::priority);
        let candidate = self.ttl.into_iter().fold(candidate, Candidate::ttl);
        let candidate = self.yield_after.into_iter().fold(candidate, Candidate::yield_after);
        let candidate = self.value.iter().fold(candidate, Candidate::value);
        let candidate = self.owner.iter().fold(candidate, Candidate::owner);
        let candidate = self.grace.into_iter().fold(candidate, Candidate::grace);
        let candidate = self.max_hold.into_iter().fold(candidate, Candidate::max_hold);
        let candidate = self.max_idle.into_iter().fold(candidate, Candidate::max_idle);
        let candidate = self.interrupt.into_iter().fold(candidate, Candidate::interrupt);
        self.keep_going.into_iter().fold(candidate, |candidate, ()| candidate.keep_going())
    }
}
