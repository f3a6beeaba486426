//! Commits the jobs of one turn, in as few transactions as possible.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::channel::oneshot;
use ringfence_core::{Revision, Txn};
use ringfence_replica::Replica;
use ringfence_service::{FreshClock, Service, ServiceError, proposer::WriteError};
use tokio::time::{Instant, sleep, timeout};

use super::{
    conflicts::{Conflicts, Ticket},
    drafter::Drafter,
    task::{CONFLICTS, Results, Task, results},
    turns::Turn,
};
use crate::{
    draft::{Draft, took_effect},
    failure::{Failure, pause},
};

/// The longest pause after writing a contended key. The pause grows with the duration of the write.
/// It needs a cap, because a write can last through an election.
const YIELD_MAX: Duration = Duration::from_millis(200);
/// A batch is split after this many conflicts. Other protocols ignore reservations, and a key that
/// they keep changing must not fail the jobs on other keys.
const SHARED_CONFLICTS_MAX: u32 = 5;
/// The longest wait for this member to apply its own write. After a timeout, the next job may see
/// an old state and have to run again.
const APPLY_TIMEOUT: Duration = Duration::from_millis(250);

/// The parts that the executor shares with its groups.
pub struct Parts {
    pub replica: Arc<Replica>,
    pub drafter: Drafter,
    pub conflicts: Arc<Conflicts>,
    pub clock: FreshClock,
}

impl Parts {
    pub async fn applied(&self, revision: Revision) {
        if self.replica.revision() < revision {
            let _ = timeout(APPLY_TIMEOUT, self.replica.wait_revision(revision)).await;
        }
    }
}

/// One connection's jobs.
pub struct Entry {
    pub tasks: Vec<Arc<Task>>,
    /// The jobs' draft, if it may be committed as it is.
    pub draft: Option<Draft>,
    pub has_clock: bool,
    pub give_up: Instant,
    /// Gets no results if the jobs no longer write. The connection then treats them as reads.
    pub answer: oneshot::Sender<Results>,
}

struct Group<'a> {
    parts: &'a Parts,
    keys: Vec<Bytes>,
    entries: VecDeque<Entry>,
    ticket: Ticket,
    /// The number of failed transactions since the last successful one.
    conflicts: u32,
    has_reservation: bool,
}

/// Waits for the turn, and answers all its entries. `service` acts for their user.
pub async fn run(parts: Arc<Parts>, service: Service, turn: Turn<Entry>) {
    let ticket = Ticket::random();
    // Wait before the group closes, so that more entries can join.
    parts.conflicts.wait(ticket, &turn.wait().await).await;
    let ((keys, entries), parts) = (turn.begin().await, &*parts);
    let mut group = Group { parts, keys, entries: entries.into(), ticket, conflicts: 0, has_reservation: false };
    while !group.entries.is_empty() {
        group.attempt().await;
    }
    drop(turn);
    if let Some(key) = group.keys.first().filter(|_| group.has_reservation) {
        // If this write fails, the reservation ends by its time.
        let _ = service.write(Txn { compare: vec![ticket.on(key)], ..Txn::default() }, None).await;
    }
}

impl Group<'_> {
    /// Tries to commit one batch.
    async fn attempt(&mut self) {
        if self.entries[0].give_up <= Instant::now() {
            return self.answer(vec![Err(CONFLICTS.into())]);
        }
        self.parts.conflicts.wait(self.ticket, &self.keys).await;
        let tasks: Vec<_> = self.entries.iter().flat_map(|entry| entry.tasks.iter().cloned()).collect();
        let known = self.entries[0].draft.take().filter(|_| self.entries.len() == 1);
        let draft = match known.filter(|draft| draft.is_valid_in(&self.parts.replica.state().1)) {
            Some(draft) => draft,
            None => match self.parts.drafter.draft(&tasks).await {
                Ok(draft) => draft,
                Err(failure) => return self.answer(vec![Err(failure)]),
            },
        };
        let tasks = &tasks[..draft.outcomes.len()];
        let service = tasks[draft.author].service.uncounted();
        // Each entry's draft is good for one attempt at most.
        self.entries.iter_mut().for_each(|entry| entry.draft = None);
        let needs_clock = draft.seen.clock || !draft.seen.lists.is_empty();
        let result = if draft.ops.is_empty() {
            return self.hand_back(tasks.len());
        } else if needs_clock && self.entries.iter().any(|entry| !entry.has_clock) {
            let waited = draft.patience().scope(self.parts.clock.wait(&service)).await;
            waited.map(|()| self.entries.iter_mut().for_each(|entry| entry.has_clock = true))
        } else {
            draft.patience().scope(self.commit(&service, draft, tasks)).await
        };
        if let Err(error) = result {
            self.recover(error, tasks).await;
        }
    }

    async fn commit(&mut self, service: &Service, draft: Draft, tasks: &[Arc<Task>]) -> Result<(), ServiceError> {
        let (parts, begun) = (self.parts, Instant::now());
        let wants_ticket = self.conflicts > 0 || !draft.only_creates();
        let ticket = draft.seen.keys.keys().next().filter(|_| wants_ticket).map(|key| self.ticket.on(key));
        let has_ticket = ticket.is_some();
        let reply = service.write(draft.transaction(ticket), None).await?;
        if has_ticket {
            self.has_reservation = !took_effect(&reply);
        }
        if !took_effect(&reply) {
            self.conflicts += 1;
            if self.conflicts >= SHARED_CONFLICTS_MAX {
                separate(tasks);
            }
            // Catch up fully. Waiting for the reply's revision isn't enough, because changing a
            // key's expiry time creates no revision.
            return service.catch_up().await;
        }
        let write_time = begun.elapsed();
        self.conflicts = 0;
        self.answer(results(draft.outcomes, reply.revision));
        parts.applied(reply.revision).await;
        if parts.conflicts.is_contended(&draft.changed) {
            sleep(write_time.mul_f64(rand::random_range(1.0..2.0)).min(YIELD_MAX)).await;
        }
        Ok(())
    }

    /// Handles an error that a batch of these tasks got.
    async fn recover(&mut self, error: ServiceError, tasks: &[Arc<Task>]) {
        if let Some(pause) = pause(&error) {
            self.entries.iter_mut().for_each(|entry| entry.give_up += pause);
            return sleep(pause).await;
        }
        let concerns_all = match error {
            ServiceError::Write(WriteError::StateFull { .. }) => false,
            ServiceError::Write(_) | ServiceError::Read(_) | ServiceError::Apart(_) => true,
            _ => false,
        };
        match Failure::from(error) {
            // One job's size, quota or permission must not fail the others.
            Failure::Refused(_) if !concerns_all && tasks.len() > 1 => separate(tasks),
            failure => self.answer(tasks.iter().map(|_| Err(failure.clone())).collect()),
        }
    }

    /// Answers the entries of the first tasks. The last of them may get only some of its results.
    fn answer(&mut self, results: Results) {
        let mut results = results.into_iter().peekable();
        while results.peek().is_some()
            && let Some(Entry { tasks, answer, .. }) = self.entries.pop_front()
        {
            let _ = answer.send(results.by_ref().take(tasks.len()).collect());
        }
    }

    /// Returns the entries of the first tasks to their connections.
    fn hand_back(&mut self, mut tasks: usize) {
        while tasks > 0
            && let Some(entry) = self.entries.pop_front()
        {
            tasks = tasks.saturating_sub(entry.tasks.len());
            let _ = entry.answer.send(Results::new());
        }
    }
}

fn separate(tasks: &[Arc<Task>]) {
    tasks.iter().for_each(|task| task.progress.lock().is_alone = true);
}
