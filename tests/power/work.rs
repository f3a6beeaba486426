//! The workload during which the power is cut. It opens a member's disk, and uses the disk as the
//! raft crate does. A seed determines all of the workload's random choices.

use std::{
    fs::File,
    net::{Ipv4Addr, SocketAddr},
    path::Path,
    sync::Arc,
};

use anyhow::{Context, Result, anyhow};
use bytes::Bytes;
use openraft::{RaftLogReader, storage::RaftLogStorage, type_config::TypeConfigExt};
use rand::{Rng, RngExt, SeedableRng, rngs::SmallRng};
use ringfence_core::{Command, Entry, Op, Put, State, Txn, query::Stats};
use ringfence_raft::{
    DataPlace, Failure, NodeSettings,
    disk::{self, Disk},
    types::{Flushed, LeaderId, LogEntry, LogId, Payload, Proposal, SnapshotMeta, TypeConfig, Vote},
};

use crate::{
    promise::{Found, Promise, Step},
    recording::{Note, Recording},
};

/// The cluster's id.
pub const CLUSTER: u64 = 7;
/// The member's id.
pub const NODE: u64 = 1;

/// The data directory's path below the recorded directory. Its parent is created too, as on a new
/// machine.
pub const DATA: &str = "var/ringfence";

/// The kind of entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Load {
    /// Entries of every size, most of them small, appended a few at a time. Votes, truncations,
    /// snapshots and purges are mixed in.
    Mixed,
    /// Batches that fill several segments of the database at once.
    Bulk,
    /// Entries of hundreds of kilobytes each.
    Large,
    /// Up to hundreds of small entries at a time, as when a follower catches up. Small entries let
    /// the largest number of changes between two syncs fit into the write budget (rule 5 in
    /// `sled.rs`).
    Small,
}

impl Load {
    /// The number of steps in one run of this load.
    fn steps(self) -> usize {
        match self {
            Self::Mixed | Self::Small => 80,
            Self::Bulk => 2,
            Self::Large => 30,
        }
    }

    fn sizes(self, rng: &mut SmallRng) -> Vec<usize> {
        let (count, size): (usize, fn(&mut SmallRng) -> usize) = match self {
            Self::Mixed => (if rng.random_bool(0.5) { 1 } else { rng.random_range(2..12) }, mixed_size),
            Self::Bulk => (rng.random_range(2..4), |rng| rng.random_range(900_000..1_200_000)),
            Self::Large => (rng.random_range(1..4), |rng| rng.random_range(100_000..300_000)),
            Self::Small => (rng.random_range(1..200), |rng| rng.random_range(10..400)),
        };
        (0..count).map(|_| size(rng)).collect()
    }
}

fn mixed_size(rng: &mut SmallRng) -> usize {
    match rng.random_range(0..100) {
        0..70 => rng.random_range(10..2000),
        70..92 => rng.random_range(10_000..50_000),
        92..99 => rng.random_range(100_000..300_000),
        _ => rng.random_range(1_000_000..1_500_000),
    }
}

/// Picks a random step that raft could take next.
pub fn next(load: Load, promise: &Promise, rng: &mut SmallRng) -> Step {
    let last = promise.last();
    let first = promise.entries.keys().next().copied();
    let covered = promise.snapshots.last().copied();
    // A bulk load only appends, because it has just a few, large steps.
    match if load == Load::Bulk { 100 } else { rng.random_range(0..100) } {
        0..10 => return Step::Vote(promise.vote.unwrap_or(0) + 1),
        10..25 => {
            if let (Some(first), Some(last)) = (promise.committed.map(|index| index + 1).or(first), last)
                && first <= last
            {
                return Step::Committed(rng.random_range(first..=last));
            }
        }
        25..32 => {
            // Truncate only entries that aren't committed.
            let from = promise.committed.max(first).map(|index| index + 1);
            if let (Some(from), Some(last)) = (from, last)
                && from <= last
                && promise.term(from - 1).is_some()
            {
                return Step::Truncate { from: rng.random_range(from..=last) };
            }
        }
        32..46 => {
            if let Some(committed) = promise.committed.filter(|committed| covered.is_none_or(|old| old < *committed))
                && promise.term(committed).is_some()
            {
                return Step::Snapshot(committed);
            }
        }
        46..60 => {
            if let Some(previous) = promise.snapshots.iter().rev().nth(1)
                && promise.entries.contains_key(previous)
            {
                return Step::Purge(*previous);
            }
        }
        _ => {}
    }
    let (first, term) = (last.map_or(0, |last| last + 1), promise.vote.unwrap_or(0) + 1);
    let sizes = load.sizes(rng);
    let sums = (first..).zip(&sizes).map(|(index, bytes)| sum(&entry(index, term, *bytes))).collect();
    Step::Append { first, term, sizes, sums }
}

fn id(index: u64, term: u64) -> LogId {
    LogId { leader_id: LeaderId { term, node_id: NODE }, index }
}

fn put(key: &str, seed: u64, bytes: usize) -> Entry {
    let mut value = vec![0; bytes];
    SmallRng::seed_from_u64(seed).fill_bytes(&mut value);
    let put = Put::new(Bytes::copy_from_slice(key.as_bytes()), value);
    let command = Command::Txn(Txn { then: vec![Op::Put(put)], ..Txn::default() });
    Entry { clock_ms: 1, wall_ms: 1, requests: vec![command.into()] }
}

/// Builds an entry whose contents are unique to this index and term.
fn entry(index: u64, term: u64, bytes: usize) -> Proposal {
    Proposal::new(&put("key", index << 20 ^ term, bytes)).expect("what was encoded can be decoded")
}

fn sum(proposal: &Proposal) -> u32 {
    crc32fast::hash(&proposal.bytes)
}

/// Builds the state for a snapshot up to this index. Applying the entries would be slow, so the
/// state is synthetic: it only has to differ for each index.
fn state(index: u64) -> State {
    let mut state = State::default();
    let bytes = usize::try_from(index * 7919 % 300_000).unwrap_or(0);
    state.apply(&put("state", index, 100 + bytes));
    state
}

fn hash(state: &State) -> Result<u64> {
    Ok(state.read(&Stats).map_err(|refusal| anyhow!("{refusal}"))?.hash)
}

/// Runs workload steps on a member's disk.
pub struct Worker {
    disk: Disk,
    /// The state that has been acknowledged so far.
    pub promise: Promise,
}

impl Worker {
    /// Opens the data directory below `root`, as a node does.
    ///
    /// # Errors
    /// If it is damaged.
    pub fn open(root: &Path) -> Result<Self> {
        let listen = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let settings = NodeSettings::new(CLUSTER, NODE, listen, DataPlace::Directory(root.join(DATA)));
        let disk = disk::open(&settings, Arc::new(Failure::default()), &Default::default())?;
        Ok(Self { disk, promise: Promise::default() })
    }

    /// Reads the disk's contents, which count as acknowledged from now on.
    ///
    /// # Errors
    /// If something can't be read.
    pub async fn read_back(&mut self) -> Result<Found> {
        let log = &mut self.disk.log;
        let state = log.get_log_state().await?;
        let mut entries = Vec::new();
        for entry in log.try_get_log_entries(0..).await? {
            let Payload::Normal(proposal) = &entry.payload else { return Err(anyhow!("an entry that nobody wrote")) };
            entries.push((entry.log_id.index, (entry.log_id.leader_id.term, sum(proposal))));
        }
        let last = entries.last().map(|(index, _)| *index).or(state.last_purged_log_id.map(|id| id.index));
        if last != state.last_log_id.map(|id| id.index) {
            return Err(anyhow!("the log says that it ends at {:?}, and ends at {last:?}", state.last_log_id));
        }
        let vote = log.read_vote().await?.map(|vote| vote.leader_id.term);
        let snapshot = match self.disk.snapshots.current() {
            None => None,
            Some((meta, file)) => {
                let index = meta.last_log_id.context("a snapshot that covers nothing")?.index;
                let (_, read) = self.disk.snapshots.read(&file)?;
                Some((index, hash(&read)? == hash(&self::state(index))?))
            }
        };
        let purged = state.last_purged_log_id.map(|id| (id.index, id.leader_id.term));
        let found = Found { purged, entries, vote, snapshot };
        self.promise = Promise::from_found(&found);
        // Raft never truncates committed entries, so the next steps must not either.
        let marked = self.disk.log.read_committed().await?.map(|committed| committed.index);
        self.promise.committed = self.promise.committed.max(marked);
        Ok(found)
    }

    /// Performs a step. When this returns, the step counts as acknowledged.
    ///
    /// # Errors
    /// Any I/O error from the disk.
    pub async fn take(&mut self, step: &Step) -> Result<()> {
        let log = &mut self.disk.log;
        match step {
            Step::Open => {}
            Step::Vote(term) => log.save_vote(&Vote::new(*term, NODE)).await?,
            Step::Append { first, term, sizes, .. } => {
                let entries: Vec<LogEntry> = (*first..)
                    .zip(sizes)
                    .map(|(index, bytes)| LogEntry {
                        log_id: id(index, *term),
                        payload: Payload::Normal(entry(index, *term, *bytes)),
                    })
                    .collect();
                let (done, flushed) = TypeConfig::oneshot();
                log.append(entries, Flushed::signal(done)).await?;
                flushed.await.map_err(|_| anyhow!("the flush callback was dropped"))??;
            }
            Step::Committed(index) => {
                let term = self.promise.term(*index).context("no such entry")?;
                log.save_committed(Some(id(*index, term))).await?;
            }
            Step::Truncate { from } => {
                let term = self.promise.term(from - 1).context("no such entry")?;
                log.truncate_after(Some(id(from - 1, term))).await?;
            }
            Step::Snapshot(index) => {
                let term = self.promise.term(*index).context("no such entry")?;
                let meta = SnapshotMeta { last_log_id: Some(id(*index, term)), ..SnapshotMeta::default() };
                self.disk.snapshots.write(&meta, &state(*index))?;
                if let Some(previous) = self.disk.snapshots.previous_covered() {
                    log.keep_above(previous);
                }
            }
            Step::Purge(upto) => {
                let term = self.promise.term(*upto).context("no such entry")?;
                log.purge(id(*upto, term)).await?;
            }
        }
        self.promise.add(step);
        Ok(())
    }

    /// Closes the disk, as a server does when it stops.
    pub async fn close(self) {
        self.disk.log.close().await;
    }
}

/// Waits until sled's threads have closed the database in this data directory. Those threads may
/// still shorten the database's file after the engine was dropped.
///
/// # Errors
/// If the database's file can't be opened.
pub fn wait_for_close(data: &Path) -> Result<()> {
    Ok(File::open(data.join("log/db"))?.lock()?)
}

/// The steps of one recorded run, from opening the disk to closing it.
#[derive(Default)]
pub struct Life {
    /// The acknowledged state at the start of the run.
    pub before: Promise,
    /// The steps. Markers in the recording show where each step begins and ends.
    pub steps: Vec<Step>,
}

impl Life {
    /// Returns the acknowledged state and the step in progress, after `begun` steps have begun and
    /// `done` have finished.
    pub fn at(&self, begun: usize, done: usize) -> (Promise, Option<&Step>) {
        let mut promise = self.before.clone();
        for step in &self.steps[..done] {
            promise.add(step);
        }
        (promise, (begun > done).then(|| &self.steps[done]))
    }

    /// Opens the disk below `root` with [`Worker::open`], and runs the workload on it. Before the
    /// workload starts, `check` is called with the disk's initial contents.
    ///
    /// # Errors
    /// Any error from the disk or from `check`.
    pub async fn live(
        root: &Path,
        recording: &Recording,
        load: Load,
        steps: Option<usize>,
        rng: &mut SmallRng,
        check: impl FnOnce(&Found) -> Result<()>,
    ) -> Result<(Self, Worker)> {
        let mut life = Self { before: Promise::default(), steps: vec![Step::Open] };
        recording.note(Note::Begun);
        let mut worker = Worker::open(root)?;
        recording.note(Note::Done);
        let found = worker.read_back().await?;
        check(&found)?;
        life.before = worker.promise.clone();
        for _ in 0..steps.unwrap_or_else(|| load.steps()) {
            let step = next(load, &worker.promise, rng);
            life.steps.push(step.clone());
            recording.note(Note::Begun);
            worker.take(&step).await.with_context(|| brief(&step))?;
            recording.note(Note::Done);
        }
        Ok((life, worker))
    }
}

/// Describes a step in a few words.
pub fn brief(step: &Step) -> String {
    match step {
        Step::Append { first, sizes, .. } => {
            format!("append {} entries from {first} on, {} bytes", sizes.len(), sizes.iter().sum::<usize>())
        }
        Step::Open => "open".to_owned(),
        Step::Vote(term) => format!("vote of term {term}"),
        Step::Committed(index) => format!("committed up to {index}"),
        Step::Truncate { from } => format!("truncate from {from}"),
        Step::Snapshot(index) => format!("snapshot up to {index}"),
        Step::Purge(upto) => format!("purge up to {upto}"),
    }
}
