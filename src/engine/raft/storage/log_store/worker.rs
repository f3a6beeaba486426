//! The only thread that writes to the engine.
//!
//! The thread uses group commit: it takes all queued jobs, writes them as one batch, syncs once,
//! and then notifies all waiters. During the sync, new jobs queue up for the next batch. In a
//! simulation the worker is a task instead of a thread, and a sync takes simulated time.

use std::{io, ops::Range, sync::Arc};

use bytes::Bytes;
use parking_lot::Mutex;

use crate::{
    failure::Failure,
    storage::{
        backends::{LogEngine, Mark, Write},
        stall::Stall,
    },
    types::Flushed,
};

/// Notifies a job's waiter.
pub type Done = tokio::sync::oneshot::Sender<io::Result<()>>;

/// How often the worker checks that the log's files are still in place.
#[cfg(not(madsim))]
const VERIFY_EVERY: std::time::Duration = std::time::Duration::from_millis(250);
/// How long the worker waits for more entries before it writes the commit index in a separate
/// batch. A separate batch costs an extra sync, which would delay appends if the log were busy.
#[cfg(not(madsim))]
const IDLE_AFTER: std::time::Duration = std::time::Duration::from_millis(50);

/// A request to the worker.
pub enum Job {
    /// Appends entries to the log.
    Append {
        /// A new commit index to write in the same batch. That index refers only to entries from
        /// earlier jobs.
        committed: Option<Bytes>,
        /// The records, with consecutive indexes.
        records: Vec<(u64, Bytes)>,
        /// The callback for when the records are durable.
        flushed: Flushed,
    },
    /// Writes a mark, such as the vote, and syncs it.
    Mark {
        /// The mark to write.
        mark: Mark,
        /// The mark's encoded value.
        value: Bytes,
        /// Notified when the mark is durable.
        done: Done,
    },
    /// Removes entries from the end of the log.
    Truncate {
        /// The first index to remove.
        from: u64,
        /// Notified when the truncation is durable.
        done: Done,
    },
    /// Writes the purged mark. The entries up to `upto` are removed once that mark is durable.
    Purge {
        /// The last index to remove.
        upto: u64,
        /// The encoded value of the purged mark.
        value: Bytes,
        /// Notified when the mark is durable.
        done: Done,
    },
    /// Shrinks the log's file after this batch.
    Shrink {
        /// The free bytes on the disk.
        room: u64,
        /// Notified just before the shrinking begins.
        done: Done,
    },
    /// Waits for all earlier jobs.
    Sync {
        /// Notified when all earlier jobs are durable.
        done: Done,
    },
}

/// A caller that waits for a batch to become durable.
enum Waiter {
    Append(Flushed),
    Other(Done),
}

/// Writes that go to the disk together.
struct Batch {
    writes: Vec<Write>,
    waiters: Vec<Waiter>,
    /// The index of the batch's last entry, if it has entries.
    last: Option<u64>,
}

#[cfg(madsim)]
impl Batch {
    fn has_vote(&self) -> bool {
        self.writes.iter().any(|write| matches!(write, Write::Mark { mark: Mark::Vote, .. }))
    }
}

/// The worker's interface to the log's in-memory state.
pub trait Progress: Send + Sync {
    /// Records that all entries up to this index are durable.
    fn durable(&self, last: u64);

    /// Returns the encoded commit index if it still has to be written. Returns `None` until all
    /// entries up to that index have been submitted to the worker.
    #[cfg(not(madsim))]
    fn take_committed(&self) -> Option<Bytes>;
}

/// Writes jobs to the engine.
pub struct Worker {
    engine: Arc<dyn LogEngine>,
    failure: Arc<Failure>,
    /// The stall detector, which is notified when each batch begins and ends.
    stall: Stall,
    progress: Arc<dyn Progress>,
    /// The indexes of the purged entries that are still on the disk.
    removing: Range<u64>,
    /// The `room` of a [`Job::Shrink`] in the current batch.
    shrinks_within: Option<u64>,
}

impl Worker {
    /// Creates a worker. `first` is the index of the engine's first record. If the engine is empty,
    /// `first` is the index that the next record will get.
    pub fn new(
        engine: Arc<dyn LogEngine>,
        failure: Arc<Failure>,
        stall: Stall,
        first: u64,
        progress: Arc<dyn Progress>,
    ) -> Self {
        Self { engine, failure, stall, progress, removing: first..first, shrinks_within: None }
    }

    /// Runs these jobs and notifies their waiters.
    #[cfg(not(madsim))]
    pub fn run(&mut self, jobs: Vec<Job>) {
        let batch = self.begin(jobs);
        let syncs = !batch.waiters.is_empty();
        self.stall.begun();
        let begun = std::time::Instant::now();
        let result = self.write(&batch.writes, syncs);
        if syncs {
            let time = begun.elapsed();
            ringfence_metrics::LOG_SYNC.took(time);
            self.stall.synced(time);
            batch.last.into_iter().for_each(|last| ringfence_metrics::SYNCED.add(last, time));
        }
        self.stall.ended();
        self.finish(batch, &result);
    }

    /// Returns a job that stores the commit index, if the commit index has changed. The job must
    /// run after all queued jobs.
    #[cfg(not(madsim))]
    fn committed_job(&self) -> Option<Job> {
        let (value, (done, _)) = (self.progress.take_committed()?, tokio::sync::oneshot::channel());
        Some(Job::Mark { mark: Mark::Committed, value, done })
    }

    /// Stops the node with a fatal error if the log's files were deleted or replaced.
    #[cfg(not(madsim))]
    fn verify(&self) {
        if let Err(flaw) = self.engine.verify() {
            self.failure.set(format!("{flaw} while this member ran. {}", crate::errors::REMEDY));
        }
    }

    /// Runs these jobs. The sync takes simulated time, during which the power may be cut.
    #[cfg(madsim)]
    pub async fn run(&mut self, jobs: Vec<Job>) {
        use ringfence_probes::hooks::{Happening, happened};
        let batch = self.begin(jobs);
        self.stall.begun();
        let mut result = self.write(&batch.writes, false);
        let (votes, entries) = (batch.has_vote(), batch.last.is_some());
        if result.is_ok() && !batch.waiters.is_empty() {
            for (happening, is_so) in [(Happening::VoteWritten, votes), (Happening::EntriesWritten, entries)] {
                if is_so {
                    happened(happening);
                }
            }
            let sync_time = self.engine.sync_time();
            if !sync_time.is_zero() {
                tokio::time::sleep(sync_time).await;
            }
            result = self.write(&[], true);
            if result.is_ok() && entries {
                happened(Happening::EntriesSynced);
                // Give the simulation a chance to cut the power before any waiter is notified.
                for _ in 0..3 {
                    tokio::task::yield_now().await;
                }
            }
        }
        self.stall.ended();
        self.finish(batch, &result);
    }

    fn begin(&mut self, jobs: Vec<Job>) -> Batch {
        let mut writes = Vec::new();
        let mut waiters = Vec::new();
        let mut last = None;
        for job in jobs {
            last = self.gather(job, &mut writes, &mut waiters).or(last);
        }
        Batch { writes, waiters, last }
    }

    fn finish(&mut self, batch: Batch, result: &io::Result<()>) {
        if let (Ok(()), Some(last)) = (result, batch.last) {
            self.progress.durable(last);
        }
        for waiter in batch.waiters {
            let result = result.as_ref().copied().map_err(|error| io::Error::new(error.kind(), error.to_string()));
            match waiter {
                Waiter::Append(flushed) => flushed.io_completed(result),
                // Ignore a send error: the caller may have stopped waiting.
                Waiter::Other(done) => drop(done.send(result)),
            }
        }
        if result.is_ok() {
            self.shrink();
            self.remove_some();
        }
    }

    /// Whether there are purged entries left to remove. Always false after a failure, because the
    /// worker then writes nothing.
    pub fn has_more(&self) -> bool {
        !self.removing.is_empty() && self.failure.message().is_none()
    }

    fn gather(&mut self, job: Job, writes: &mut Vec<Write>, waiters: &mut Vec<Waiter>) -> Option<u64> {
        let mut last = None;
        match job {
            Job::Append { committed, records, flushed } => {
                writes.extend(committed.map(|value| Write::Mark { mark: Mark::Committed, value }));
                last = records.last().map(|(index, _)| *index);
                writes.extend(records.into_iter().map(|(index, record)| Write::Append { index, record }));
                #[cfg(madsim)]
                ringfence_probes::plant!(AppendBeforeSync => { flushed.io_completed(Ok(())); return last });
                waiters.push(Waiter::Append(flushed));
            }
            Job::Mark { mark, value, done } => {
                writes.push(Write::Mark { mark, value });
                #[cfg(madsim)]
                ringfence_probes::plant!(VoteBeforeSync if mark == Mark::Vote => { drop(done.send(Ok(()))); return last });
                waiters.push(Waiter::Other(done));
            }
            Job::Truncate { from, done } => {
                writes.push(Write::Truncate { from });
                waiters.push(Waiter::Other(done));
            }
            Job::Purge { upto, value, done } => {
                writes.push(Write::Mark { mark: Mark::Purged, value });
                self.removing.end = self.removing.end.max(upto.saturating_add(1));
                waiters.push(Waiter::Other(done));
            }
            Job::Shrink { room, done } => {
                self.shrinks_within = Some(room);
                waiters.push(Waiter::Other(done));
            }
            Job::Sync { done } => waiters.push(Waiter::Other(done)),
        }
        last
    }

    fn write(&self, writes: &[Write], sync: bool) -> io::Result<()> {
        if let Some(message) = self.failure.message() {
            return Err(io::Error::other(message));
        }
        let result = self.engine.write(writes).and_then(|()| if sync { self.engine.sync() } else { Ok(()) });
        #[cfg(madsim)]
        if result.is_err() {
            ringfence_probes::hit(ringfence_probes::marks::DISK_FAILED);
            ringfence_probes::plant!(SyncErrorIgnored if sync => return Ok(()));
        }
        if let Err(error) = &result {
            self.failure.set_by_disk("the log can't be written", error);
        }
        result
    }

    fn shrink(&mut self) {
        let Some(room) = self.shrinks_within.take() else { return };
        self.stall.begun();
        if let Err(error) = self.engine.shrink(self.removing.end, room) {
            self.failure.set_by_disk("the log can't be rewritten", &error);
        }
        self.stall.ended();
    }

    fn remove_some(&mut self) {
        if !self.has_more() {
            return;
        }
        self.stall.begun();
        match self.engine.remove_some(self.removing.clone()) {
            Ok(next) => self.removing.start = next,
            Err(error) => self.failure.set_by_disk("the log can't be written", &error),
        }
        self.stall.ended();
    }
}

/// The handle of the worker.
pub struct Storage {
    /// `None` once the queue is closed.
    jobs: Mutex<Option<JobSender>>,
    #[cfg(not(madsim))]
    thread: Mutex<Option<std::thread::JoinHandle<()>>>,
}

#[cfg(not(madsim))]
type JobSender = std::sync::mpsc::Sender<Job>;
#[cfg(madsim)]
type JobSender = tokio::sync::mpsc::UnboundedSender<Job>;

impl Storage {
    /// Starts the worker.
    ///
    /// # Errors
    /// If the system can't start another thread.
    #[cfg(not(madsim))]
    pub fn start(mut worker: Worker) -> io::Result<Self> {
        use std::{
            sync::mpsc::RecvTimeoutError,
            time::{Duration, Instant},
        };
        let (jobs, queue) = std::sync::mpsc::channel::<Job>();
        let work = move || {
            let (mut verified, mut last_job) = (Instant::now(), Instant::now());
            loop {
                if verified.elapsed() >= VERIFY_EVERY {
                    worker.verify();
                    verified = Instant::now();
                }
                let is_idle = || last_job.elapsed() >= IDLE_AFTER;
                let patience = if is_idle() { VERIFY_EVERY } else { IDLE_AFTER };
                let (first, mark) = match queue.recv_timeout(if worker.has_more() { Duration::ZERO } else { patience })
                {
                    Ok(job) => (Some(job), None),
                    Err(RecvTimeoutError::Timeout) => (None, is_idle().then(|| worker.committed_job()).flatten()),
                    Err(RecvTimeoutError::Disconnected) => return,
                };
                let mut jobs: Vec<Job> = first.into_iter().chain(queue.try_iter()).collect();
                if !jobs.is_empty() {
                    last_job = Instant::now();
                }
                jobs.extend(mark);
                if !jobs.is_empty() || worker.has_more() {
                    worker.run(jobs);
                }
            }
        };
        let thread = std::thread::Builder::new().name("storage".to_owned()).spawn(work)?;
        Ok(Self { jobs: Mutex::new(Some(jobs)), thread: Mutex::new(Some(thread)) })
    }

    /// Starts the worker.
    ///
    /// # Errors
    /// Never fails in simulation.
    #[cfg(madsim)]
    pub fn start(mut worker: Worker) -> io::Result<Self> {
        let (jobs, mut queue) = tokio::sync::mpsc::unbounded_channel::<Job>();
        tokio::spawn(async move {
            while let Some(first) = queue.recv().await {
                let mut jobs = vec![first];
                while let Ok(next) = queue.try_recv() {
                    jobs.push(next);
                }
                worker.run(jobs).await;
                while worker.has_more() && queue.is_empty() {
                    worker.run(Vec::new()).await;
                }
            }
        });
        Ok(Self { jobs: Mutex::new(Some(jobs)) })
    }

    /// Queues a job. After [`Storage::close`], the job is dropped instead, and its waiter is
    /// notified.
    pub fn submit(&self, job: Job) {
        if let Some(jobs) = self.jobs.lock().as_ref() {
            // The send can't fail: the worker runs until the queue is closed.
            let _ = jobs.send(job);
        }
    }

    /// Runs the queued jobs and ends the worker, which releases the engine. Outside the
    /// simulation, blocks until the worker has ended.
    pub fn close(&self) {
        self.jobs.lock().take();
        #[cfg(not(madsim))]
        if let Some(thread) = self.thread.lock().take() {
            let _ = thread.join();
        }
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;
    use crate::MemoryDisk;

    struct Ignored;

    impl Progress for Ignored {
        fn durable(&self, _last: u64) {}

        fn take_committed(&self) -> Option<Bytes> {
            None
        }
    }

    #[test]
    fn a_worker_that_has_failed_has_nothing_more_to_do() {
        let (disk, failure) = (MemoryDisk::new(), Arc::new(Failure::default()));
        let stall = Stall::default();
        let mut worker = Worker::new(Arc::new(disk.open()), failure.clone(), stall, 1, Arc::new(Ignored));
        let (done, mut outcome) = tokio::sync::oneshot::channel();
        worker.run(vec![Job::Purge { upto: 1000, value: Bytes::new(), done }]);
        assert!(outcome.try_recv().expect("an answer").is_ok());
        assert!(worker.has_more());
        disk.crash();
        worker.run(Vec::new());
        assert!(failure.message().is_some());
        // If a failed worker still reported work, its thread would spin.
        assert!(!worker.has_more());
    }

    #[test]
    fn a_batch_is_under_way_from_its_writes_to_the_end_of_its_sync() {
        let (disk, stall) = (MemoryDisk::new(), Stall::default());
        let worker = Worker::new(Arc::new(disk.open()), Arc::default(), stall.clone(), 1, Arc::new(Ignored));
        let storage = Storage::start(worker).expect("a thread");
        assert!(!stall.is_under_way());
        disk.hold_syncs(true);
        let (done, outcome) = tokio::sync::oneshot::channel();
        storage.submit(Job::Sync { done });
        let give_up = std::time::Instant::now() + std::time::Duration::from_secs(60);
        while !stall.is_under_way() {
            assert!(std::time::Instant::now() < give_up, "it never begins");
            std::thread::yield_now();
        }
        disk.hold_syncs(false);
        assert!(outcome.blocking_recv().expect("an answer").is_ok());
        assert!(!stall.is_under_way());
        storage.close();
    }
}
