//! Runs the [worker](super::worker) on a thread. The simulation replaces this file with
//! `simulated.rs`.

use std::{
    io,
    sync::mpsc::{self, RecvTimeoutError},
    thread::JoinHandle,
};

use parking_lot::Mutex;

use super::worker::{Job, Worker};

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
                run(&mut worker, first.ok(), queue.try_iter());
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
            // The send can't fail: the worker runs until the queue is closed.
            let _ = jobs.send(job);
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

pub fn run(worker: &mut Worker, first: Option<Job>, queued: impl Iterator<Item = Job>) {
    if let Some(batch) = worker.begin(first, queued) {
        let result = worker.write(&batch.writes, batch.needs_sync());
        worker.finish(batch, &result);
    }
}
