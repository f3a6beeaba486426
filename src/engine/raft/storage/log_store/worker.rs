//! The only thread that writes to the engine.
//!
//! The thread uses group commit: it takes all queued jobs, writes them as one batch, syncs once,
//! and then notifies all waiters. During the sync, new jobs queue up for the next batch. The
//! thread itself is in [`super::queue`].
//!
//! The worker never makes Raft wait for a mending, because the mending needs Raft. It only notes
//! the [loss](super::loss) of the log's file.

use std::{
    io,
    ops::Range,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use parking_lot::Mutex;
#[cfg(madsim)]
use ringfence_probes::plant;

use super::{index::Index, loss::Loss, record};
use crate::{
    assertions::assert_in_tests,
    failure::Failure,
    storage::{
        backends::{Kept, LogEngine, Write},
        stall::Stall,
    },
    types::Flushed,
};

/// Notifies a job's waiter once its batch is durable.
pub type Done = tokio::sync::oneshot::Sender<io::Result<()>>;

/// How often the worker checks that the log's files are still in place.
const VERIFY_EVERY: Duration = Duration::from_millis(250);
/// How long the worker waits for more entries before it writes the commit index in a separate
/// batch. A separate batch costs an extra sync, which would delay appends if the log were busy.
const IDLE_AFTER: Duration = Duration::from_millis(50);

/// How long an append of committed entries waits for others to share its sync.
pub const COMMITTED_WAIT: Duration = Duration::from_millis(10);
/// A larger append doesn't wait.
pub const WAITING_ENTRIES_MAX: usize = 4;
pub const WAITING_BYTES_MAX: u64 = 64 << 10;

pub enum Job {
    /// Appends records with consecutive indexes. `committed` is a new commit index for the same
    /// batch, and refers only to entries from earlier jobs. `leads` says that the entries are this
    /// leader's own.
    Append { committed: Option<Write>, records: Vec<(u64, Bytes)>, flushed: Flushed, may_wait: bool, leads: bool },
    /// Sets a mark or truncates the log. Without a write, only waits for all earlier jobs.
    Write { write: Option<Write>, done: Done },
    /// Writes the purged mark. The entries up to `upto` are removed once that mark is durable.
    Purge { upto: u64, mark: Write, done: Done },
    /// Shrinks the log's file after this batch, if `room` free bytes are enough for that. `done` is
    /// notified just before the shrinking begins.
    Shrink { room: u64, done: Done },
    /// Writes the log's files anew after this batch, and moves the old ones into the folder
    /// `evidence` in `.damaged`.
    Rewrite { evidence: Option<String>, done: Done },
}

impl Job {
    /// Whether the batch may begin only after [`COMMITTED_WAIT`], or at a job that may not wait.
    pub fn may_wait(&self) -> bool {
        matches!(self, Self::Append { may_wait: true, .. })
    }
}

/// A caller that waits for a batch to become durable.
enum Waiter {
    Append(Flushed),
    /// Raft counts this answer towards a majority, and doesn't wait for it.
    LeadersAppend(Flushed),
    Other(Done),
}

impl Waiter {
    fn answer(self, result: &io::Result<()>) {
        let result = result.as_ref().copied().map_err(|error| io::Error::new(error.kind(), error.to_string()));
        match self {
            Self::Append(flushed) | Self::LeadersAppend(flushed) => flushed.io_completed(result),
            // Ignore a send error: the caller may have stopped waiting.
            Self::Other(done) => drop(done.send(result)),
        }
    }
}

pub struct Batch {
    pub writes: Vec<Write>,
    waiters: Vec<Waiter>,
    /// The index of the batch's last entry, if it has entries.
    pub last: Option<u64>,
    /// The `room` of a [`Job::Shrink`].
    shrinks_within: Option<u64>,
    rewrite: Option<(Option<String>, Done)>,
    begun: Instant,
}

impl Batch {
    pub fn needs_sync(&self) -> bool {
        !self.waiters.is_empty()
    }
}

pub struct Worker {
    pub engine: Arc<dyn LogEngine>,
    failure: Arc<Failure>,
    /// The stall detector, which is notified when each batch begins and ends.
    stall: Arc<Stall>,
    index: Arc<Mutex<Index>>,
    /// The indexes of the purged entries that are still on the disk.
    removing: Range<u64>,
    /// The index after the last entry that the engine has got.
    end: u64,
    pub loss: Arc<Loss>,
    verified: Instant,
    last_job: Instant,
}

impl Worker {
    pub fn new(engine: Arc<dyn LogEngine>, failure: Arc<Failure>, stall: Arc<Stall>, index: Arc<Mutex<Index>>) -> Self {
        let first = index.lock().first;
        let end = index.lock().last.map_or(first, |last| last.index + 1);
        let now = Instant::now();
        let loss = Arc::default();
        Self { engine, failure, stall, index, removing: first..first, end, loss, verified: now, last_job: now }
    }

    /// Returns how long to wait for a job before the next call of [`Worker::begin`]. Now and then
    /// it first checks that the log's files are in place.
    pub fn patience(&mut self) -> Duration {
        if self.verified.elapsed() >= VERIFY_EVERY {
            self.verify();
        }
        match self.last_job.elapsed() {
            _ if self.has_more() => Duration::ZERO,
            idle if idle >= IDLE_AFTER => VERIFY_EVERY,
            _ => IDLE_AFTER,
        }
    }

    /// Begins a batch with the job that ended the wait, if any, and those that are queued. Returns
    /// `None` if there is nothing to do.
    pub fn begin(&mut self, first: Option<Job>, queued: impl Iterator<Item = Job>) -> Option<Batch> {
        // Take the commit index before the queued jobs and write it after them, so that it follows
        // all entries that it covers.
        let is_idle = first.is_none() && self.last_job.elapsed() >= IDLE_AFTER;
        let committed = is_idle.then(|| self.index.lock().take_covered_committed()).flatten();
        let mut jobs: Vec<Job> = first.into_iter().chain(queued).collect();
        let begun = Instant::now();
        if !jobs.is_empty() {
            self.last_job = begun;
        }
        jobs.extend(committed.map(|write| Job::Write { write: Some(write), done: tokio::sync::oneshot::channel().0 }));
        if jobs.is_empty() && !self.has_more() {
            return None;
        }
        let mut batch =
            Batch { writes: Vec::new(), waiters: Vec::new(), last: None, shrinks_within: None, rewrite: None, begun };
        jobs.into_iter().for_each(|job| self.gather(job, &mut batch));
        self.stall.begun();
        Some(Batch { begun: Instant::now(), ..batch })
    }

    /// Notifies the batch's waiters, and then does a slice of the background work.
    pub fn finish(&mut self, batch: Batch, result: &io::Result<()>) {
        if batch.needs_sync() {
            let time = batch.begun.elapsed();
            ringfence_metrics::LOG_SYNC.took(time);
            self.stall.synced(time);
            batch.last.into_iter().for_each(|last| ringfence_metrics::SYNCED.add(last, time));
        }
        self.stall.ended();
        if let (Ok(()), Some(last)) = (result, batch.last) {
            self.index.lock().note_durable(last);
        }
        if result.is_ok() && !self.engine.is_in_place() && !self.loss.is_present() {
            self.verify();
            if self.index.lock().damage.is_some() || self.failure.message().is_some() {
                self.loss.begin();
            }
        }
        // Only the followers' copies count then. The answer to a later append covers these too.
        let is_lost = result.is_ok() && self.loss.is_present();
        let counts = |waiter: &Waiter| !(is_lost && matches!(waiter, Waiter::LeadersAppend(_)));
        batch.waiters.into_iter().filter(counts).for_each(|waiter| waiter.answer(result));
        if result.is_ok() {
            self.shrink(batch.shrinks_within);
            if let Some((evidence, done)) = batch.rewrite {
                let _ = done.send(self.rewrite(evidence));
            }
            self.remove_some();
        }
    }

    fn verify(&mut self) {
        // The flaw comes first, so that it isn't one of a folder that arrives in between.
        let verified = self.engine.verify();
        match (self.engine.expect_own_files(), verified) {
            (Err(displaced), _) => self.failure.set(displaced.to_string()),
            (Ok(()), Err(flaw)) => self.index.lock().note_damage(flaw),
            (Ok(()), Ok(())) => {}
        }
        self.verified = Instant::now();
    }

    /// Whether there are purged entries left to remove. Always false after a failure, because the
    /// worker then writes nothing.
    fn has_more(&self) -> bool {
        !self.removing.is_empty() && self.failure.message().is_none()
    }

    fn gather(&mut self, job: Job, batch: &mut Batch) {
        let waiter = match job {
            Job::Append { committed, records, flushed, leads, .. } => {
                batch.writes.extend(committed);
                batch.last = records.last().map(|(index, _)| *index).or(batch.last);
                self.end = records.last().map_or(self.end, |(index, _)| index + 1);
                batch.writes.extend(records.into_iter().map(|(index, record)| Write::Append { index, record }));
                #[cfg(madsim)]
                plant!(AppendBeforeSync => return flushed.io_completed(Ok(())));
                if leads { Waiter::LeadersAppend(flushed) } else { Waiter::Append(flushed) }
            }
            Job::Write { write, done } => {
                if let Some(Write::Truncate { from }) = write {
                    self.end = self.end.min(from);
                }
                batch.writes.extend(write);
                #[cfg(madsim)]
                plant!(VoteBeforeSync if crate::mistakes::is_vote(&batch.writes) => return drop(done.send(Ok(()))));
                Waiter::Other(done)
            }
            Job::Purge { upto, mark, done } => {
                batch.writes.push(mark);
                self.removing.end = self.removing.end.max(upto.saturating_add(1));
                Waiter::Other(done)
            }
            Job::Shrink { room, done } => {
                batch.shrinks_within = Some(room);
                Waiter::Other(done)
            }
            Job::Rewrite { evidence, done } => return batch.rewrite = Some((evidence, done)),
        };
        batch.waiters.push(waiter);
    }

    pub fn write(&self, writes: &[Write], sync: bool) -> io::Result<()> {
        if let Some(message) = self.failure.message() {
            return Err(io::Error::other(message));
        }
        let result = self.engine.write(writes).and_then(|()| if sync { self.engine.sync() } else { Ok(()) });
        #[cfg(madsim)]
        if result.is_err() {
            ringfence_probes::hit(ringfence_probes::marks::DISK_FAILED);
            plant!(SyncErrorIgnored if sync => return Ok(()));
        }
        if let Err(error) = &result {
            self.failure.set_by_disk("the log can't be written", error);
        }
        result
    }

    /// The index from which a copy of the log keeps the entries.
    fn first_kept(&self) -> u64 {
        assert_in_tests!(self.removing.end <= self.index.lock().first, "a copy of the log would lack unpurged entries");
        self.removing.end
    }

    fn shrink(&self, room: Option<u64>) {
        let Some(room) = room else { return };
        self.stall.begun();
        if let Err(error) = self.engine.shrink(self.first_kept(), room) {
            self.failure.set_by_disk("the log can't be rewritten", &error);
        }
        self.stall.ended();
    }

    fn rewrite(&mut self, evidence: Option<String>) -> io::Result<()> {
        let first = self.first_kept();
        // The cache may also have entries of queued jobs, and lack those that one will truncate.
        let cached = self.index.lock().cache.all_within(first..self.end);
        let newest = cached.iter().map(|entry| (entry.log_id.index, record::seal_entry(entry))).collect();
        self.stall.begun();
        let rewritten = self.engine.rewrite(&Kept { first, newest }, evidence.as_deref());
        self.stall.ended();
        rewritten.inspect_err(|error| self.failure.set_by_disk("the log can't be rewritten", error))??;
        self.index.lock().damage = None;
        self.loss.end();
        Ok(())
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

#[cfg(test)]
mod tests {
    use openraft_rt::{AsyncRuntime, Oneshot};

    use super::*;
    use crate::{
        MemoryDisk,
        runtime::Runtime,
        storage::{
            backends::{Mark, ReadLog as _, disk::DiskEngine},
            log_store::queue::{Queue, run},
        },
        tests::fixtures::{blank, log_id, scratch},
    };

    #[test]
    fn a_worker_that_has_failed_has_nothing_more_to_do() {
        let (disk, failure) = (MemoryDisk::new(), Arc::new(Failure::default()));
        let mut worker = Worker::new(Arc::new(disk.open()), failure.clone(), Arc::default(), Arc::default());
        let (done, mut outcome) = tokio::sync::oneshot::channel();
        let mark = Write::Mark { mark: Mark::Purged, value: Bytes::new() };
        run(&mut worker, Some(Job::Purge { upto: 1000, mark, done }), std::iter::empty());
        assert!(outcome.try_recv().expect("an answer").is_ok());
        assert!(worker.has_more());
        disk.crash();
        run(&mut worker, None, std::iter::empty());
        assert!(failure.message().is_some());
        // If a failed worker still reported work, its thread would spin.
        assert!(!worker.has_more());
    }

    /// Runs a job, and returns its answer, if it gets one.
    fn answer(worker: &mut Worker, job: impl FnOnce(Done) -> Job) -> Option<io::Result<()>> {
        let (done, mut outcome) = tokio::sync::oneshot::channel();
        run(worker, Some(job(done)), std::iter::empty());
        outcome.try_recv().ok()
    }

    fn rewrite(done: Done) -> Job {
        Job::Rewrite { evidence: None, done }
    }

    /// Appends entries, and returns the answer that raft gets, if any.
    fn append(worker: &mut Worker, indexes: Range<u64>, leads: bool) -> Option<io::Result<()>> {
        let records = indexes.map(|index| (index, record::seal_entry(&blank(log_id(1, index))))).collect();
        let (signal, mut outcome) = <<Runtime as AsyncRuntime>::Oneshot as Oneshot>::channel::<io::Result<()>>();
        let job = Job::Append { committed: None, records, flushed: Flushed::signal(signal), may_wait: false, leads };
        run(worker, Some(job), std::iter::empty());
        outcome.try_recv().ok()
    }

    #[test]
    fn a_write_into_a_deleted_file_is_answered_but_the_log_is_lost_until_the_rewrite() {
        let directory = scratch();
        let engine = Arc::new(DiskEngine::open(&directory.path().join("log")).unwrap());
        let worker = &mut Worker::new(engine, Arc::default(), Arc::default(), Arc::default());
        let vote = |done| Job::Write { write: Some(Write::Mark { mark: Mark::Vote, value: "vote".into() }), done };
        answer(worker, vote).unwrap().unwrap();
        assert!(!worker.loss.is_present());

        // No rename can mend a file behind a link.
        let file = directory.path().join("log/db");
        std::fs::remove_file(&file).unwrap();
        std::os::unix::fs::symlink("nowhere", &file).unwrap();
        answer(worker, vote).unwrap().unwrap();
        answer(worker, rewrite).unwrap().unwrap_err();
        assert!(worker.loss.is_present());

        std::fs::remove_file(&file).unwrap();
        answer(worker, rewrite).unwrap().unwrap();
        answer(worker, vote).unwrap().unwrap();
        assert!(!worker.loss.is_present());
    }

    #[test]
    fn a_leaders_copy_in_a_lost_log_doesnt_count() {
        let disk = MemoryDisk::new();
        let worker = &mut Worker::new(Arc::new(disk.open()), Arc::default(), Arc::default(), Arc::default());
        append(worker, 0..1, true).unwrap().unwrap();
        disk.delete_log();
        assert!(append(worker, 1..2, true).is_none());
        append(worker, 2..3, false).expect("a follower's raft waits for this").unwrap();
        disk.crash();
        append(worker, 3..4, true).expect("an error always counts").unwrap_err();
    }

    #[test]
    fn a_rewrite_takes_uncommitted_entries_from_memory_but_none_of_a_queued_job() {
        let disk = MemoryDisk::new();
        let worker = &mut Worker::new(Arc::new(disk.open()), Arc::default(), Arc::default(), Arc::default());
        append(worker, 0..6, false).unwrap().unwrap();
        answer(worker, |done| Job::Write { write: Some(Write::Truncate { from: 4 }), done }).unwrap().unwrap();
        (2..6).for_each(|index| worker.index.lock().cache.push(blank(log_id(1, index))));
        assert!(disk.damage(3));
        answer(worker, rewrite).unwrap().unwrap();
        assert!(!disk.is_damaged());
        assert_eq!(disk.open().bounds().unwrap(), Some((0, 3)));
    }

    #[test]
    fn a_rewrite_leaves_the_purged_entries_behind() {
        let directory = scratch();
        let engine = Arc::new(DiskEngine::open(&directory.path().join("log")).unwrap());
        engine.write(&Vec::from_iter((0..100).map(|index| Write::Append { index, record: "entry".into() }))).unwrap();
        let mut worker = Worker::new(engine.clone(), Arc::default(), Arc::default(), Arc::default());
        worker.index.lock().first = 99;
        let done = || tokio::sync::oneshot::channel().0;
        let purge =
            Job::Purge { upto: 98, mark: Write::Mark { mark: Mark::Purged, value: Bytes::new() }, done: done() };
        run(&mut worker, Some(purge), [Job::Rewrite { evidence: None, done: done() }].into_iter());
        assert_eq!(engine.bounds().unwrap(), Some((99, 99)));
    }

    #[test]
    fn a_batch_is_under_way_from_its_writes_to_the_end_of_its_sync() {
        let (disk, stall) = (MemoryDisk::new(), Arc::new(Stall::default()));
        let worker = Worker::new(Arc::new(disk.open()), Arc::default(), stall.clone(), Arc::default());
        let queue = Queue::start(worker).expect("a thread");
        assert!(!stall.is_under_way());
        disk.hold_syncs(true);
        let (done, outcome) = tokio::sync::oneshot::channel();
        queue.submit(Job::Write { write: None, done });
        let give_up = std::time::Instant::now() + std::time::Duration::from_secs(60);
        while !stall.is_under_way() {
            assert!(std::time::Instant::now() < give_up, "it never begins");
            std::thread::yield_now();
        }
        disk.hold_syncs(false);
        assert!(outcome.blocking_recv().expect("an answer").is_ok());
        assert!(!stall.is_under_way());
        queue.close();
    }
}
