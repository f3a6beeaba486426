//! Stands in for `queue.rs` in the simulation. The worker is a task, and a sync takes simulated
//! time, during which the power may be cut.

use std::io;

use openraft_rt::AsyncRuntime;
use parking_lot::Mutex;
use ringfence_probes::{
    delays::sleep_unless_repaired,
    hooks::{Happening, happened},
};
use tokio::sync::mpsc;

use super::worker::{Batch, COMMITTED_WAIT, Job, Worker};
use crate::{
    runtime::Runtime,
    storage::backends::{Mark, Write},
};

pub struct Queue(Mutex<Option<mpsc::UnboundedSender<Job>>>);

impl Queue {
    pub fn start(mut worker: Worker) -> io::Result<Self> {
        let (jobs, mut queue) = mpsc::unbounded_channel();
        tokio::spawn(async move {
            while let first @ (Ok(Some(_)) | Err(_)) = Runtime::timeout(worker.patience(), queue.recv()).await {
                let first = first.ok().flatten();
                let waited =
                    if first.as_ref().is_some_and(Job::may_wait) { wait(&mut queue).await } else { Vec::new() };
                let queued = waited.into_iter().chain(std::iter::from_fn(|| queue.try_recv().ok()));
                if let Some(batch) = worker.begin(first, queued) {
                    let result = write(&worker, &batch).await;
                    worker.finish(batch, &result);
                }
            }
        });
        Ok(Self(Mutex::new(Some(jobs))))
    }

    pub fn submit(&self, job: Job) {
        if let Some(jobs) = self.0.lock().as_ref() {
            let _ = jobs.send(job);
        }
    }

    pub fn close(&self) {
        self.0.lock().take();
    }
}

async fn wait(queue: &mut mpsc::UnboundedReceiver<Job>) -> Vec<Job> {
    let mut jobs = Vec::new();
    let collect = async {
        while jobs.last().is_none_or(Job::may_wait)
            && let Some(job) = queue.recv().await
        {
            jobs.push(job);
        }
    };
    let _ = tokio::time::timeout(COMMITTED_WAIT, collect).await;
    jobs
}

async fn write(worker: &Worker, batch: &Batch) -> io::Result<()> {
    worker.write(&batch.writes, false)?;
    if !batch.needs_sync() {
        return Ok(());
    }
    if batch.writes.iter().any(|write| matches!(write, Write::Mark { mark: Mark::Vote, .. })) {
        happened(Happening::VoteWritten);
    }
    if batch.last.is_some() {
        happened(Happening::EntriesWritten);
    }
    let sync_time = worker.engine.sync_time();
    if !sync_time.is_zero() {
        sleep_unless_repaired(sync_time).await;
    }
    worker.write(&[], true)?;
    if batch.last.is_some() {
        happened(Happening::EntriesSynced);
        // Give the simulation a chance to cut the power before any waiter is notified.
        for _ in 0..3 {
            tokio::task::yield_now().await;
        }
    }
    Ok(())
}
