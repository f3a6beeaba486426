//! Runs a batch on the local state, with each job on the threads of its tier.

use std::{sync::Arc, time::Duration};

use ringfence_replica::{Replica, blocking};
use tokio::{sync::Semaphore, task::yield_now, time::Instant};

use super::task::{Progress, Task};
use crate::{
    batch::Batch,
    budget::{Budget, Tier},
    draft::Draft,
    failure::Failure,
    job::{Kind, Run},
    overlay::Halt,
    subscribers::Subscribers,
};

/// Maximum number of threads for each of the two upper tiers.
const THREADS_MAX: usize = 4;
/// A batch takes no further job after this time, because its first jobs wait for their replies.
const BATCH_TIME_MAX: Duration = Duration::from_millis(250);
/// A batch lets the thread's other tasks run after this time.
const SLICE: Duration = Duration::from_millis(2);

pub struct Drafter {
    replica: Arc<Replica>,
    subscribers: Arc<Subscribers>,
    wide_threads: Arc<Semaphore>,
    slow_threads: Arc<Semaphore>,
}

impl Drafter {
    pub fn new(replica: Arc<Replica>, subscribers: Arc<Subscribers>) -> Self {
        let threads = || Arc::new(Semaphore::new(ringfence_machine::threads::half().min(THREADS_MAX)));
        Self { replica, subscribers, wide_threads: threads(), slow_threads: threads() }
    }

    /// Runs the first task, and as many of the following ones as can share its transaction.
    pub async fn draft(&self, mut tasks: &[Arc<Task>]) -> Result<Draft, Failure> {
        let (mut batch, begun) = (Box::new(Batch::new(self.replica.state().1)), Instant::now());
        let mut yielded = begun;
        while let [task, rest @ ..] = tasks {
            let Progress { tier, is_alone, .. } = *task.progress.lock();
            let is_alone = is_alone || tier == Tier::Slow;
            if !batch.is_empty() && (is_alone || begun.elapsed() > BATCH_TIME_MAX) {
                break;
            }
            if yielded.elapsed() > SLICE {
                yield_now().await;
                yielded = Instant::now();
            }
            let run;
            (batch, run) = self.run(batch, task, tier).await?;
            if tier != Tier::Slow && matches!(run.outcome.reply, Err(Halt::Exceeded(_))) {
                task.progress.lock().tier = if tier == Tier::Small { Tier::Wide } else { Tier::Slow };
            } else if batch.add(run, task.service.principal().address()) && !is_alone {
                tasks = rest;
            } else {
                break;
            }
        }
        Ok(batch.finish())
    }

    /// Returns the kind that a waiting job would have if it ran now. Each job is tried only once.
    pub async fn foresee(&self, task: &Arc<Task>) -> Result<Kind, Failure> {
        let Progress { foreseen, .. } = *task.progress.lock();
        if let Some(kind) = foreseen {
            return Ok(kind);
        }
        yield_now().await;
        // No renewal needs the slow tier, and such a job must not pass as a cheap read.
        let mut kind = Kind::Write;
        for tier in [Tier::Small, Tier::Wide] {
            let (_, Run { outcome, .. }) = self.run(Box::new(Batch::new(self.replica.state().1)), task, tier).await?;
            if !matches!(outcome.reply, Err(Halt::Exceeded(_))) {
                kind = outcome.kind;
                break;
            }
        }
        task.progress.lock().foreseen = Some(kind);
        Ok(kind)
    }

    async fn run(&self, mut batch: Box<Batch>, task: &Arc<Task>, tier: Tier) -> Result<(Box<Batch>, Run), Failure> {
        let (task, subscribers) = (task.clone(), self.subscribers.clone());
        let run = move |batch: Box<Batch>| {
            let refusal = task.refusal();
            let job = refusal.as_ref().unwrap_or(&task.job);
            let run = batch.run(job, &|need| task.service.is_allowed(need), &subscribers, Budget::of(tier));
            (batch, run)
        };
        let threads = match tier {
            Tier::Small => return Ok(run(batch)),
            Tier::Wide => &self.wide_threads,
            Tier::Slow => &self.slow_threads,
        };
        let thread = threads.clone().acquire_owned().await.map_err(|_| Failure::Close)?;
        if batch.is_empty() {
            // The state may have changed during the wait for a thread.
            *batch = Batch::new(self.replica.state().1);
        }
        let run = move || {
            let _held_until_the_run_ends = thread;
            run(batch)
        };
        blocking(run).await.map_err(|_| Failure::Close)
    }
}
