//! Runs jobs one after another on one state, so that they can share a transaction.

use std::net::IpAddr;

use ringfence_core::{
    State,
    query::{Stats, StatsAnswer},
};
use ringfence_replica::tunable;
use ringfence_service::authorization::Need;

use crate::{
    budget::Budget,
    changes::Changes,
    draft::Draft,
    job::{Job, Outcome, Run},
    limits::{BATCH_BYTES_MAX, KEYS_MAX},
    overlay::{Seen, Surroundings},
    reply::Reply,
    subscribers::Subscribers,
};

pub struct Batch {
    state: State,
    stats: StatsAnswer,
    outcomes: Vec<Outcome>,
    seen: Seen,
    changes: Changes,
    bytes: usize,
    /// The position of the last job that writes, and its client's address.
    author: (usize, Option<IpAddr>),
}

impl Batch {
    pub fn new(state: State) -> Self {
        let (outcomes, seen, changes, bytes, author) = Default::default();
        Self { stats: state.read(&Stats).unwrap_or_default(), state, outcomes, seen, changes, bytes, author }
    }

    pub fn is_empty(&self) -> bool {
        self.outcomes.is_empty()
    }

    /// Runs a job after those in the batch, without adding it.
    pub fn run(&self, job: &Job, is_allowed: &dyn Fn(&Need) -> bool, subscribers: &Subscribers, budget: Budget) -> Run {
        let Self { state, stats, changes: earlier, .. } = self;
        job.run(Surroundings { state, stats, earlier, is_allowed, subscribers }, budget)
    }

    /// Adds the latest run, unless it can't share the transaction. An empty batch takes any run.
    /// `address` is that of the job's client. Returns whether another job may follow.
    pub fn add(&mut self, run: Run, address: Option<IpAddr>) -> bool {
        let may_join = || self.admits(&run) && self.keeps_one_author(&run.changes, address);
        if !self.is_empty() && !may_join() {
            return false;
        }
        let Run { outcome, seen, changes, .. } = run;
        if !changes.is_empty() {
            self.author = (self.outcomes.len(), address);
        }
        // A listing doesn't conflict with deletions, so it must not ride on another job's write.
        let is_last = outcome.reply.is_err() || !seen.lists.is_empty();
        self.bytes += self.changes.append(changes) + outcome.reply.as_ref().map_or(0, Reply::bytes);
        if self.is_empty() {
            self.seen = seen;
        } else {
            self.seen.keys.extend(seen.keys);
            self.seen.clock |= seen.clock;
        }
        self.outcomes.push(outcome);
        !is_last && self.bytes < tunable("redis-batch-bytes", BATCH_BYTES_MAX)
    }

    fn admits(&self, Run { outcome, seen, changes, must_wait }: &Run) -> bool {
        let keys_at_most =
            self.seen.keys.len() + seen.keys.len() + self.changes.messages.len() + changes.messages.len();
        outcome.reply.is_ok()
            && !must_wait
            && seen.lists.is_empty()
            && keys_at_most <= KEYS_MAX
            && self.changes.admits(changes)
    }

    /// A revision has one author, so one client must be the last to write each of its keys.
    fn keeps_one_author(&self, later: &Changes, address: Option<IpAddr>) -> bool {
        self.author.1 == address || later.is_empty() || self.changes.is_covered_by(later)
    }

    pub fn finish(self) -> Draft {
        let (changed, ops) = self.changes.into_ops();
        Draft { outcomes: self.outcomes, seen: self.seen, changed, ops, author: self.author.0 }
    }
}
