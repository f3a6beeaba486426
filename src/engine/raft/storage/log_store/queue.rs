//! Runs the [worker](super::worker) on a thread. The simulation replaces this file with
//! `simulated.rs`.

use std::{
    io,
    sync::mpsc::{self, RecvTimeoutError},
    thread::JoinHandle,
    time::Instant,
};

use parking_lot::Mutex;

use super::worker::{COMMITTED_WAIT, Job, Worker};

pub struct Queue {
    /// `None` once the queue is closed.
    jobs: Mutex<Option<mpsc::Sender<Job>>>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl Queue {
    pub fn start(mut worker: Worker) -> io::Result<Self> {
        let (jobs, queue) = mpsc::channel();
        let work = move || {
            while let first @ (Ok(_) | Err(RecvTimeoutError::Timeout)) = queue.recv_timeout(worker.patience()) {
                let waited = if first.as_ref().is_ok_and(Job::may_wait) { wait(&queue) } else { Vec::new() };
                run(&mut worker, first.ok(), waited.into_iter().chain(queue.try_iter()));
            }
            worker.engine.close();
        };
        let thread = std::thread::Builder::new().name("storage".to_owned()).spawn(work)?;
        Ok(Self { jobs: Mutex::new(Some(jobs)), thread: Mutex::new(Some(thread)) })
    }

    /// Queues a job. After [`Queue::close`], the job is dropped instead, and its waiter is
    /// notified.
    pub fn submit(&self, job: Job) {
        if let Some(jobs) = self.jobs.lock().as_ref() {
            let may_wait = job.may_wait();
            // The send can't fail: the worker runs until the queue is closed.
            let _ = jobs.send(job);
            if !may_wait && let Some(worker) = self.thread.lock().as_ref() {
                worker.thread().unpark();
            }
        }
    }

    /// Runs the queued jobs and ends the worker, which releases the engine. This call blocks.
    pub fn close(&self) {
        self.jobs.lock().take();
        if let Some(thread) = self.thread.lock().take() {
            let _ = thread.join();
        }
    }
}

/// Collects jobs until one may not wait, or the time is over. The thread parks, because a wait on
/// the queue would wake it for each job.
fn wait(queue: &mpsc::Receiver<Job>) -> Vec<Job> {
    let end = Instant::now() + COMMITTED_WAIT;
    let mut jobs = Vec::new();
    loop {
        jobs.extend(queue.try_iter());
        let left = end.saturating_duration_since(Instant::now());
        if left.is_zero() || !jobs.iter().all(Job::may_wait) {
            return jobs;
        }
        std::thread::park_timeout(left);
    }
}

pub fn run(worker: &mut Worker, first: Option<Job>, queued: impl Iterator<Item = Job>) {
    if let Some(batch) = worker.begin(first, queued) {
        let result = worker.write(&batch.writes, batch.needs_sync());
        worker.finish(batch, &result);
    }
}
