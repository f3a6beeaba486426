//! The only thread that writes to the engine.
//!
//! The thread uses group commit: it takes all queued jobs, writes them as one batch, syncs once,
//! and then notifies all waiters. During the sync, new jobs queue up for the next batch. The
//! thread itself is in [`super::queue`].
//!
//! A member acknowledges only what a restart would find. So the worker withholds its answers to
//! appends and votes while the database's file has lost its name, or can't be mended. It still
//! does all other jobs, because a repair needs them.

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

use super::index::Index;
use crate::{
    assertions::assert_in_tests,
    failure::Failure,
    storage::{
        backends::{LogEngine, Mark, Write},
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
    /// batch, and refers only to entries from earlier jobs.
    Append { committed: Option<Write>, records: Vec<(u64, Bytes)>, flushed: Flushed, may_wait: bool },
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
    /// Withholds the answers to appends and votes until the damaged log is written anew.
    Withhold,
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
    Vote(Done),
    Other(Done),
}

impl Waiter {
    fn answer(self, result: &io::Result<()>) {
        let result = result.as_ref().copied().map_err(|error| io::Error::new(error.kind(), error.to_string()));
        match self {
            Self::Append(flushed) => flushed.io_completed(result),
            // Ignore a send error: the caller may have stopped waiting.
            Self::Vote(done) | Self::Other(done) => drop(done.send(result)),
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
    /// The waiters that get their answer once the log is written anew, in order. `None` while the
    /// worker withholds nothing.
    withheld: Option<Vec<Waiter>>,
    verified: Instant,
    last_job: Instant,
}

impl Worker {
    pub fn new(engine: Arc<dyn LogEngine>, failure: Arc<Failure>, stall: Arc<Stall>, index: Arc<Mutex<Index>>) -> Self {
        let (first, now) = (index.lock().first, Instant::now());
        Self { engine, failure, stall, index, removing: first..first, withheld: None, verified: now, last_job: now }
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
            self.index.lock().cache.durable(last);
        }
        if result.is_ok() && !self.engine.is_in_place() && self.withheld.is_none() {
            self.verify();
            self.withhold();
        }
        for waiter in batch.waiters {
            match (&mut self.withheld, &waiter) {
                (Some(withheld), Waiter::Append(_) | Waiter::Vote(_)) if result.is_ok() => withheld.push(waiter),
                _ => waiter.answer(result),
            }
        }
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

    /// Only a rewrite ends this, and only known damage leads to one.
    fn withhold(&mut self) {
        let has_reason = self.index.lock().damage.is_some() || self.failure.message().is_some();
        if has_reason && self.withheld.is_none() {
            tracing::error!("a restart wouldn't find the log, so this member acknowledges nothing until it is mended");
            self.withheld = Some(Vec::new());
        }
    }

    /// Whether there are purged entries left to remove. Always false after a failure, because the
    /// worker then writes nothing.
    fn has_more(&self) -> bool {
        !self.removing.is_empty() && self.failure.message().is_none()
    }

    fn gather(&mut self, job: Job, batch: &mut Batch) {
        let waiter = match job {
            Job::Append { committed, records, flushed, .. } => {
                batch.writes.extend(committed);
                batch.last = records.last().map(|(index, _)| *index).or(batch.last);
                batch.writes.extend(records.into_iter().map(|(index, record)| Write::Append { index, record }));
                #[cfg(madsim)]
                plant!(AppendBeforeSync => return flushed.io_completed(Ok(())));
                Waiter::Append(flushed)
            }
            Job::Write { write, done } => {
                let is_vote = matches!(write, Some(Write::Mark { mark: Mark::Vote, .. }));
                batch.writes.extend(write);
                #[cfg(madsim)]
                plant!(VoteBeforeSync if crate::mistakes::is_vote(&batch.writes) => return drop(done.send(Ok(()))));
                if is_vote { Waiter::Vote(done) } else { Waiter::Other(done) }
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
            Job::Withhold => return self.withhold(),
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
        self.stall.begun();
        let rewritten = self.engine.rewrite(self.first_kept(), evidence.as_deref());
        self.stall.ended();
        rewritten.inspect_err(|error| self.failure.set_by_disk("the log can't be rewritten", error))??;
        self.index.lock().damage = None;
        self.withheld.take().into_iter().flatten().for_each(|waiter| waiter.answer(&Ok(())));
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
    use super::*;
    use crate::{
        MemoryDisk,
        storage::{
            backends::{Flaw, ReadLog as _, disk::DiskEngine},
            log_store::queue::{Queue, run},
        },
        tests::fixtures::scratch,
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

    #[test]
    fn a_vote_in_a_deleted_file_is_acknowledged_only_after_the_rewrite() {
        let directory = scratch();
        let engine = Arc::new(DiskEngine::open(&directory.path().join("log")).unwrap());
        let mut worker = Worker::new(engine, Arc::default(), Arc::default(), Arc::default());
        let mut submit = |job: &dyn Fn(Done) -> Job| {
            let (done, outcome) = tokio::sync::oneshot::channel();
            run(&mut worker, Some(job(done)), std::iter::empty());
            outcome
        };
        let vote = |done| Job::Write { write: Some(Write::Mark { mark: Mark::Vote, value: "vote".into() }), done };
        let rewrite = |done| Job::Rewrite { evidence: None, done };
        submit(&vote).try_recv().unwrap().unwrap();

        // No rename can mend a file behind a link.
        let file = directory.path().join("log/db");
        std::fs::remove_file(&file).unwrap();
        std::os::unix::fs::symlink("nowhere", &file).unwrap();
        let mut voted = submit(&vote);
        submit(&rewrite).try_recv().unwrap().unwrap_err();
        assert!(voted.try_recv().is_err());

        std::fs::remove_file(&file).unwrap();
        submit(&rewrite).try_recv().unwrap().unwrap();
        voted.try_recv().unwrap().unwrap();
        submit(&vote).try_recv().unwrap().unwrap();
    }

    /// Returns the answer that a vote gets at once, if any.
    fn answer_to_vote(worker: &mut Worker) -> Option<io::Result<()>> {
        let (done, mut outcome) = tokio::sync::oneshot::channel();
        let write = Some(Write::Mark { mark: Mark::Vote, value: "vote".into() });
        run(worker, Some(Job::Write { write, done }), std::iter::empty());
        outcome.try_recv().ok()
    }

    #[test]
    fn a_worker_withholds_only_successes_and_only_if_it_is_told_to_after_damage() {
        let (disk, index) = (MemoryDisk::new(), Arc::new(Mutex::new(Index::default())));
        let mut worker = Worker::new(Arc::new(disk.open()), Arc::default(), Arc::default(), index.clone());
        run(&mut worker, Some(Job::Withhold), std::iter::empty());
        assert!(matches!(answer_to_vote(&mut worker), Some(Ok(()))), "no rewrite would end the wait");
        index.lock().note_damage(Flaw::new("log/db".as_ref(), "it is damaged"));
        assert!(matches!(answer_to_vote(&mut worker), Some(Ok(()))), "the file is still in place");
        run(&mut worker, Some(Job::Withhold), std::iter::empty());
        assert!(answer_to_vote(&mut worker).is_none());
        disk.crash();
        assert!(matches!(answer_to_vote(&mut worker), Some(Err(_))));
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
