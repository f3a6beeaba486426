//! Implements openraft's log storage on top of any [`LogEngine`].
//!
//! [`RaftLogStorage::append`] puts an entry into the cache, from which the entry can be read
//! immediately. It also queues the entry for the [`worker`], which notifies openraft once the entry
//! is durable. Reads come from the cache, or from the disk if a follower lags far behind. The marks
//! (the vote, the commit index and the last purged id) are kept in memory too, and are read from
//! the disk only at startup.

use std::{
    fmt::Debug,
    io,
    ops::{Bound, Range, RangeBounds},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use futures::Stream;
use openraft::{LogState, RaftLogReader, storage::RaftLogStorage};
use parking_lot::Mutex;
use ringfence_proto::storage as pb;

mod cache;
mod index;
pub mod loss;
mod placements;
#[cfg_attr(madsim, path = "simulated.rs")]
mod queue;
pub mod record;
pub mod scan;
mod sizes;
mod worker;

use index::Index;
use loss::Loss;
use queue::Queue;
use record::missing;
use ringfence_replica::{blocking, tunable};
use scan::Scan;
use worker::{Job, WAITING_BYTES_MAX, WAITING_ENTRIES_MAX, Worker};

use super::{
    backends::{Flaw, LogEngine, Mark, Write, checking::finding},
    free_space::FreeSpace,
    growth::Growth,
    pace::Pace,
    paths::LOG,
    stall::Stall,
};
use crate::{
    codec,
    failure::Failure,
    types::{Flushed, LogEntry, LogId, TypeConfig, Vote},
};

/// Entries are added to a replication request until it reaches this size. The size is well under
/// the message limit, because the last entry added may overshoot by up to the maximum size of an
/// entry.
pub const REPLICATE_BYTES_MAX: usize = 4 << 20;
/// The maximum bytes of entries that are read at a time in order to be applied.
const APPLY_BYTES_MAX: usize = 1 << 20;

tokio::task_local! {
    /// A flag that is in scope while a replication stream is being polled. The flag becomes true if
    /// the stream can't continue, because the next entry that it needs has been purged.
    pub static NEXT_ENTRY_PURGED: Arc<AtomicBool>;
}

/// The Raft log. Clones share one log.
#[derive(Clone)]
pub struct LogStore {
    shared: Arc<Shared>,
}

struct Shared {
    /// This member's id.
    member: u64,
    engine: Arc<dyn LogEngine>,
    queue: Queue,
    index: Arc<Mutex<Index>>,
    loss: Arc<Loss>,
    /// Entries above this index are never purged. This is the last index of the second-newest
    /// snapshot. If the newest snapshot is damaged, the state is rebuilt from the second-newest
    /// snapshot and those entries.
    floor: AtomicU64,
    /// Replication streams treat the entries below this index as purged.
    sendable: AtomicU64,
    growth: Arc<Growth>,
    free_space: Arc<FreeSpace>,
    stall: Arc<Stall>,
}

impl LogStore {
    /// Opens the log that `scan` describes.
    pub(crate) fn open(
        member: u64,
        engine: Arc<dyn LogEngine>,
        scan: Scan,
        failure: Arc<Failure>,
        growth: Arc<Growth>,
        free_space: Arc<FreeSpace>,
        stall: Arc<Stall>,
    ) -> io::Result<Self> {
        let first = scan.first();
        finish_purge(&*engine, first)?;
        let Scan { purged, committed, vote, last, sizes } = scan;
        let mut index = Index { purged, first, last, vote, committed, sizes, ..Index::default() };
        cache_uncommitted(&*engine, &mut index)?;
        let index = Arc::new(Mutex::new(index));
        let worker = Worker::new(engine.clone(), failure, stall.clone(), index.clone());
        let loss = worker.loss.clone();
        let queue = Queue::start(worker)?;
        let (floor, sendable) = (AtomicU64::new(u64::MAX), AtomicU64::new(0));
        let shared = Shared { member, engine, queue, index, loss, floor, sendable, growth, free_space, stall };
        Ok(Self { shared: Arc::new(shared) })
    }

    pub fn purged(&self) -> Option<u64> {
        self.shared.index.lock().purged.map(|id| id.index)
    }

    /// The id of the last entry, even if it is purged.
    pub fn end(&self) -> Option<LogId> {
        self.shared.index.lock().end()
    }

    /// About the memory that the newest entries take, including all that aren't durable yet.
    pub fn cached_bytes(&self) -> usize {
        self.shared.index.lock().cache.bytes()
    }

    /// The durable vote. This member has granted no newer vote, and followed no newer leader.
    pub fn vote(&self) -> Option<Vote> {
        self.shared.index.lock().vote
    }

    /// Forgets the vote in memory. The vote on disk stays until the next vote overwrites it.
    pub fn forget_vote(&self) {
        self.shared.index.lock().vote = None;
    }

    /// Writes the node's identity. Durable when this returns.
    pub async fn save_identity(&self, identity: pb::Identity) -> io::Result<()> {
        self.write(record::mark(Mark::Identity, &identity)).await
    }

    /// Returns the index after which the entries up to `last` take about `bytes` bytes. Returns
    /// `None` if all entries together take less.
    pub fn before(&self, last: u64, bytes: u64) -> Option<u64> {
        self.shared.index.lock().sizes.before(last, bytes)
    }

    /// Protects entries above this index from purging.
    pub fn keep_above(&self, index: u64) {
        self.shared.floor.store(index, Ordering::Release);
    }

    /// Finishes the installation of a snapshot that a crash has interrupted before its purge.
    ///
    /// openraft does that itself only if the snapshot's last id is the greater one. But the log may
    /// end earlier with uncommitted entries of a higher term, and the next append would leave a
    /// gap.
    pub async fn purge_if_behind(&self, covered: Option<LogId>) -> io::Result<()> {
        match covered.zip(self.end()) {
            Some((covered, end)) if end.index < covered.index => self.clone().purge(covered).await,
            _ => Ok(()),
        }
    }

    /// Ends the replication streams that need entries up to this index, so that a purge of those
    /// entries no longer waits for them.
    pub fn stop_sending_up_to(&self, index: u64) {
        self.shared.sendable.fetch_max(index + 1, Ordering::AcqRel);
    }

    /// In simulation, waits as long as writing and syncing a file would take. The simulated disk
    /// itself writes files instantly.
    #[cfg(madsim)]
    pub async fn file_written(&self) {
        /// One sync for the file and one for its directory.
        const SYNCS: u32 = 2;
        ringfence_probes::delays::sleep_unless_repaired(self.shared.engine.sync_time() * SYNCS).await;
    }

    pub fn disk_bytes(&self) -> u64 {
        self.shared.engine.disk_bytes()
    }

    /// Returns the space of purged entries to the file system, if that is possible with `room` free
    /// bytes. Other writes wait meanwhile.
    pub async fn shrink(&self, room: u64) -> io::Result<()> {
        self.submit(|done| Job::Shrink { room, done }).await?;
        self.submit(|done| Job::Write { write: None, done }).await
    }

    /// Reads the log from the disk, and notes [damage](Self::damage) that a second reading
    /// confirms. This call blocks.
    ///
    /// # Errors
    /// If the check couldn't finish.
    pub fn check(&self, pace: &Pace<'_>) -> io::Result<()> {
        let engine = &self.shared.engine;
        if let Some(flaw) = finding(LOG.as_ref(), || engine.check(pace))? {
            self.shared.index.lock().note_damage(flaw);
        }
        Ok(())
    }

    /// The damage in the log's files, until [`Self::rewrite`] has replaced them.
    pub fn damage(&self) -> Option<Flaw> {
        self.shared.index.lock().damage.clone()
    }

    /// Writes the unpurged entries into new files, and moves the old ones into the folder
    /// `evidence` in `.damaged`. Other writes wait meanwhile.
    pub async fn rewrite(&self, evidence: Option<String>) -> io::Result<()> {
        self.submit(|done| Job::Rewrite { evidence, done }).await
    }

    /// Says whether a restart would find the log.
    pub fn loss(&self) -> &Arc<Loss> {
        &self.shared.loss
    }

    /// Counts the log as lost until [`Self::rewrite`] succeeds. Does nothing unless the log has
    /// [damage](Self::damage).
    pub fn note_loss(&self) {
        if self.shared.index.lock().damage.is_some() {
            self.shared.loss.begin();
        }
    }

    /// About the bytes of the unpurged entries, if the database's file has lost its name.
    pub fn nameless_bytes(&self) -> Option<u64> {
        let has_name = self.shared.engine.is_in_place();
        let index = self.shared.index.lock();
        (!has_name).then(|| index.sizes.after(index.first))
    }

    /// Notes the commit that has come with a leader's entries, before they are appended. No caller
    /// waits for the sync of a committed entry, so several may share one.
    pub fn expect_entries(&self, leader_commit: Option<LogId>) {
        self.shared.index.lock().leader_commit = leader_commit;
    }

    /// Syncs the queued writes and releases the disk. Nothing can be written afterwards.
    pub async fn close(&self) {
        let (done, synced) = tokio::sync::oneshot::channel();
        self.shared.queue.submit(Job::Write { write: self.shared.index.lock().take_committed(), done });
        // Ignore the result: the worker has already recorded any error as the node's failure.
        let _ = synced.await;
        let shared = self.shared.clone();
        let _ = blocking(move || shared.queue.close()).await;
    }

    async fn write(&self, write: Write) -> io::Result<()> {
        self.submit(|done| Job::Write { write: Some(write), done }).await
    }

    async fn submit(&self, job: impl FnOnce(worker::Done) -> Job) -> io::Result<()> {
        let (done, result) = tokio::sync::oneshot::channel();
        let _waiting = self.shared.stall.wait();
        self.shared.queue.submit(job(done));
        result.await.map_err(|_| io::Error::other("the log is closed"))?
    }

    /// Reads the existing entries in this range, in order, until their total size exceeds
    /// `bytes_max`. If the first entries in the range are purged, the result begins at a later
    /// index than `start`.
    async fn read(&self, start: u64, end: u64, bytes_max: usize) -> io::Result<Vec<LogEntry>> {
        loop {
            let from_disk = {
                let index = self.shared.index.lock();
                let start = start.max(index.first);
                let end = end.min(index.last.map_or(index.first, |last| last.index + 1));
                if start >= end {
                    return Ok(Vec::new());
                }
                match index.cache.first() {
                    Some(cached) if cached <= start => return Ok(index.cache.read(start..end, bytes_max)),
                    cached => start..end.min(cached.unwrap_or(end)),
                }
            };
            match self.read_disk(from_disk.clone(), end, bytes_max).await {
                // The entries were purged while they were being read, so try again.
                Err(_) if self.shared.index.lock().first > from_disk.start => {}
                read => return read,
            }
        }
    }

    /// Reads the entries in `wanted` from the disk, and then adds the cached entries that follow
    /// them.
    async fn read_disk(&self, wanted: Range<u64>, end: u64, bytes_max: usize) -> io::Result<Vec<LogEntry>> {
        let (engine, indexes) = (self.shared.engine.clone(), wanted.clone());
        let (mut entries, bytes) = blocking(move || read_entries(&*engine, indexes, bytes_max)).await??;
        let next = wanted.start + entries.len() as u64;
        let index = self.shared.index.lock();
        entries.iter_mut().for_each(|entry| index.cache.evicted().restore(entry));
        if next == wanted.end && next < end && bytes < bytes_max {
            entries.extend(index.cache.read(next..end, bytes_max - bytes));
        }
        Ok(entries)
    }

    /// Lowers a purge's last index to `floor`, because the entries above `floor` must be kept. A
    /// purge beyond the log's end isn't lowered; such a purge happens after a snapshot is
    /// installed.
    async fn lower_to_floor(&self, upto: LogId) -> io::Result<LogId> {
        let floor = self.shared.floor.load(Ordering::Acquire);
        let past_end = self.shared.index.lock().last.is_none_or(|last| last.index < upto.index);
        if past_end || floor >= upto.index {
            return Ok(upto);
        }
        let entry = self.read(floor, floor + 1, 1).await?.into_iter().next();
        // If the floor is below the first entry, there is nothing to purge, so keep the current
        // purged id.
        Ok(entry.map_or_else(|| self.shared.index.lock().purged.unwrap_or(upto), |entry| entry.log_id))
    }
}

/// Reads and decodes consecutive entries, and also returns their size. This call blocks.
fn read_entries(engine: &dyn LogEngine, indexes: Range<u64>, bytes_max: usize) -> io::Result<(Vec<LogEntry>, usize)> {
    let records = engine.read(indexes.clone(), bytes_max)?;
    let mut entries = Vec::with_capacity(records.len());
    let mut bytes = 0;
    for (expected, (index, record)) in indexes.zip(&records) {
        if *index != expected {
            return Err(missing(expected));
        }
        bytes += record.len();
        entries.push(record::open_entry(*index, record)?);
    }
    Ok((entries, bytes))
}

/// Puts the uncommitted entries into the empty cache; see [`Index::note_durable`].
fn cache_uncommitted(engine: &dyn LogEngine, index: &mut Index) -> io::Result<()> {
    // A log without a commit index may be of any size.
    let Some((committed, last)) = index.committed.zip(index.last) else { return Ok(()) };
    let uncommitted = index.first.max(committed.index + 1)..last.index + 1;
    if !uncommitted.is_empty() {
        read_entries(engine, uncommitted, usize::MAX)?.0.into_iter().for_each(|entry| index.cache.push(entry));
    }
    Ok(())
}

fn begins_at(entries: &[LogEntry], index: u64) -> bool {
    entries.first().is_some_and(|first| first.log_id.index == index)
}

/// Removes the records that an interrupted purge left behind.
fn finish_purge(engine: &dyn LogEngine, first: u64) -> io::Result<()> {
    if let Some((on_disk, _)) = engine.bounds()?
        && on_disk < first
    {
        engine.write(&[Write::Remove { indexes: on_disk..first }])?;
        engine.sync()?;
    }
    Ok(())
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: RB,
    ) -> Result<Vec<LogEntry>, io::Error> {
        let (start, end) = bounds(&range);
        let mut entries: Vec<LogEntry> = Vec::new();
        loop {
            let next = entries.last().map_or(start, |last| last.log_id.index + 1);
            let more = self.read(next, end, tunable("replicate-bytes", REPLICATE_BYTES_MAX)).await?;
            if more.is_empty() {
                return Ok(entries);
            }
            if !begins_at(&more, next) {
                // A purge happened between two reads, and removed the entries that were already
                // read. Drop those entries, so that the result has no gap.
                entries.clear();
            }
            entries.extend(more);
        }
    }

    /// Returns no entries if the entry at `start` is purged; see [`NEXT_ENTRY_PURGED`].
    ///
    /// A replication stream may ask for an entry that is already purged, because openraft resumes
    /// an older replication command while a snapshot is being sent. Returning only the later
    /// entries would leave a gap in the follower's log.
    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<LogEntry>, io::Error> {
        let end_stream = || NEXT_ENTRY_PURGED.try_with(|purged| purged.store(true, Ordering::Release)).is_ok();
        if start < self.shared.sendable.load(Ordering::Acquire) && end_stream() {
            return Ok(Vec::new());
        }
        let entries = match self.read(start, end, tunable("replicate-bytes", REPLICATE_BYTES_MAX)).await {
            Ok(entries) => entries,
            // The repair purges these entries, and the follower then gets a snapshot.
            Err(error) => {
                let flaw = Flaw::unreadable(&error, LOG.as_ref()).filter(|_| end_stream()).ok_or(error)?;
                self.shared.index.lock().note_damage(flaw);
                return Ok(Vec::new());
            }
        };
        if begins_at(&entries, start) {
            return Ok(entries);
        }
        if self.purged().is_some_and(|purged| purged >= start) {
            #[cfg(madsim)]
            ringfence_probes::hit(ringfence_probes::marks::PURGED_UNDER_READER);
            end_stream();
        }
        Ok(Vec::new())
    }

    async fn entries_stream<RB>(&mut self, range: RB) -> impl Stream<Item = Result<LogEntry, io::Error>> + Send
    where
        RB: RangeBounds<u64> + Clone + Debug + Send,
    {
        let (start, end) = bounds(&range);
        let pages = futures::stream::unfold(Some((self.clone(), start)), move |state| async move {
            let (log, next) = state?;
            match log.read(next, end, tunable("apply-bytes", APPLY_BYTES_MAX)).await {
                // Entries are never purged before they are applied, so a gap here is an error.
                Ok(entries) if !entries.is_empty() && !begins_at(&entries, next) => {
                    Some((vec![Err(missing(next))], None))
                }
                Ok(entries) => {
                    let last = entries.last()?.log_id.index;
                    let page: Vec<_> = entries.into_iter().map(Ok).collect();
                    Some((page, Some((log, last + 1))))
                }
                Err(error) => Some((vec![Err(error)], None)),
            }
        });
        Box::pin(futures::StreamExt::flat_map(pages, futures::stream::iter))
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.vote())
    }
}

fn bounds(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(start) => start.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(end) => end.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    (start, end)
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let index = self.shared.index.lock();
        Ok(LogState { last_purged_log_id: index.purged, last_log_id: index.end() })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        self.write(record::mark(Mark::Vote, &codec::vote_to(vote))).await?;
        #[cfg(madsim)]
        ringfence_probes::plant!(VoteAwaitsMending if self.loss().is_present() => self.loss().changed().await);
        self.shared.index.lock().vote = Some(*vote);
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        // Don't wait for the commit index to be durable. The stored index only lets a restarted
        // member apply entries before it has heard from a leader. The index is written with the
        // next entries, or when the worker is idle.
        if let Some(committed) = committed {
            let mut index = self.shared.index.lock();
            index.committed = Some(committed);
            index.committed_is_new = true;
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        let index = self.shared.index.lock();
        // Never report a commit index beyond the log's end. The commit index is written after the
        // entries that it covers, so a crash doesn't leave it ahead of those entries. After a
        // snapshot was installed, the commit index may be lower than the purged index.
        Ok(index.committed.min(index.end()))
    }

    async fn append<I>(&mut self, entries: I, flushed: Flushed) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = LogEntry> + Send,
        I::IntoIter: Send,
    {
        let mut index = self.shared.index.lock();
        let mut records = Vec::new();
        for entry in entries {
            #[cfg(madsim)]
            ringfence_probes::plant!(VoterSwappedInOneStep => let entry = crate::mistakes::without_joint(entry));
            if index.last.is_none() {
                index.first = entry.log_id.index;
            }
            let record = record::seal_entry(&entry);
            index.sizes.add(entry.log_id.index, record.len() as u64);
            records.push((entry.log_id.index, record));
            index.last = Some(entry.log_id);
            index.cache.push(entry);
        }
        #[cfg(madsim)]
        if let Some(last) = index.last.filter(|last| index.vote.is_some_and(|vote| vote.leader_id == last.leader_id)) {
            ringfence_probes::hooks::appended(last.index);
        }
        let committed = index.take_committed();
        let is_committed = index.last <= index.leader_commit;
        // Raft saves a leader's vote before it takes that leader's entries.
        let leads = index.vote.is_some_and(|vote| vote.leader_id.node_id == self.shared.member);
        drop(index);
        let bytes = records.iter().map(|(_, record)| record.len() as u64).sum();
        self.shared.growth.appended(records.len() as u64, bytes);
        self.shared.free_space.appended(bytes);
        // A member that catches up gets many entries at once, and mustn't be slowed.
        let may_wait = is_committed && records.len() <= WAITING_ENTRIES_MAX && bytes <= WAITING_BYTES_MAX;
        self.shared.queue.submit(Job::Append { committed, records, flushed, may_wait, leads });
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<(), io::Error> {
        let from = last.map_or(0, |last| last.index + 1);
        {
            let mut index = self.shared.index.lock();
            index.cache.truncate(from);
            index.sizes.truncate(from);
            if index.last.is_some_and(|end| end.index >= from) {
                #[cfg(madsim)]
                ringfence_probes::hit(ringfence_probes::marks::LOG_TRUNCATED);
                index.last = last.filter(|last| last.index >= index.first);
            }
        }
        self.write(Write::Truncate { from }).await
    }

    async fn purge(&mut self, upto: LogId) -> Result<(), io::Error> {
        let upto = self.lower_to_floor(upto).await?;
        {
            let mut index = self.shared.index.lock();
            if index.purged.is_some_and(|purged| purged.index >= upto.index) {
                return Ok(());
            }
            #[cfg(madsim)]
            if index.last.is_some_and(|last| last.index > upto.index) {
                ringfence_probes::hit(ringfence_probes::marks::LOG_PURGED);
            }
            index.purged = Some(upto);
            index.first = upto.index + 1;
            index.last = index.last.filter(|last| last.index > upto.index);
            index.cache.purge(upto.index);
            index.sizes.purge(upto.index);
        }
        let mark = record::mark(Mark::Purged, &codec::log_id_to(&upto));
        self.submit(|done| Job::Purge { upto: upto.index, mark, done }).await
    }
}
