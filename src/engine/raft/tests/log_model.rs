//! Compares the log's store and cache with a plain list, under random appends, truncations, purges
//! and power cuts. The test decides when each batch reaches the disk, so a seed repeats exactly.

use std::{
    io,
    ops::Range,
    pin::pin,
    sync::{Arc, mpsc},
    time::Duration,
};

use bytes::Bytes;
use futures::TryStreamExt as _;
use openraft::{RaftLogReader as _, storage::RaftLogStorage as _};
use parking_lot::Mutex;
use rand::{RngExt as _, SeedableRng as _, rngs::SmallRng};

use super::{
    fixtures::{blank, log_id, open_disk},
    harness::PATIENCE,
};
use crate::{
    DataPlace, LogStore, MemoryDisk,
    storage::{
        backends::{LogEngine, Mark, ReadLog, Write},
        log_store::scan::Scan,
    },
    types::{Flushed, LogEntry, LogId},
};

/// An engine that reports the size of each batch, and writes it only when the test says so.
struct Gated {
    engine: Box<dyn LogEngine>,
    arrived: mpsc::Sender<usize>,
    may_pass: Mutex<mpsc::Receiver<()>>,
}

impl LogEngine for Gated {
    fn write(&self, writes: &[Write]) -> io::Result<()> {
        if !matches!(writes, [] | [Write::Remove { .. }]) {
            self.arrived.send(writes.len()).map_err(io::Error::other)?;
            self.may_pass.lock().recv().map_err(io::Error::other)?;
        }
        self.engine.write(writes)
    }

    fn sync(&self) -> io::Result<()> {
        self.engine.sync()
    }

    fn remove_some(&self, indexes: Range<u64>) -> io::Result<u64> {
        self.engine.remove_some(indexes)
    }

    fn disk_bytes(&self) -> u64 {
        self.engine.disk_bytes()
    }
}

impl ReadLog for Gated {
    fn read(&self, indexes: Range<u64>, bytes_max: usize) -> io::Result<Vec<(u64, Bytes)>> {
        self.engine.read(indexes, bytes_max)
    }

    fn bounds(&self) -> io::Result<Option<(u64, u64)>> {
        self.engine.bounds()
    }

    fn mark(&self, mark: Mark) -> io::Result<Option<Bytes>> {
        self.engine.mark(mark)
    }
}

struct Store {
    log: LogStore,
    arrived: mpsc::Receiver<usize>,
    may_pass: mpsc::Sender<()>,
    /// The writes that haven't reached the disk.
    unwritten: usize,
    /// Those of them that wait at the gate.
    held: usize,
}

impl Store {
    fn open(disk: &MemoryDisk) -> Self {
        let (arrive, arrived) = mpsc::channel();
        let (may_pass, passes) = mpsc::channel();
        let engine = Gated { engine: Box::new(disk.open()), arrived: arrive, may_pass: Mutex::new(passes) };
        let scan = Scan::of(&engine).unwrap();
        let other = open_disk(1, DataPlace::Memory(MemoryDisk::new())).unwrap();
        let log =
            LogStore::open(1, Arc::new(engine), scan, Arc::default(), other.growth, other.free_space, other.stall);
        Self { log: log.unwrap(), arrived, may_pass, unwritten: 0, held: 0 }
    }

    /// Counts new writes, and waits until the worker stands at the gate.
    fn queued(&mut self, writes: usize) {
        self.unwritten += writes;
        if self.held == 0 {
            self.held = self.arrived.recv_timeout(PATIENCE).unwrap();
        }
    }

    /// Lets one batch through, and waits until the worker has finished it.
    async fn write_batch(&mut self) {
        self.unwritten -= std::mem::take(&mut self.held);
        self.may_pass.send(()).unwrap();
        if self.unwritten > 0 { self.queued(0) } else { self.log.shrink(0).await.unwrap() }
    }

    /// Runs a call that queues one write behind the others, and waits for it.
    async fn complete(&mut self, call: impl Future<Output = io::Result<()>>) {
        let mut call = pin!(call);
        assert!(futures::poll!(&mut call).is_pending(), "the call returns before its write");
        self.queued(1);
        while self.unwritten > 0 {
            self.write_batch().await;
        }
        call.await.unwrap();
    }
}

#[derive(Default)]
struct Model {
    /// All entries from index 0 on, even the purged ones.
    ids: Vec<LogId>,
    purged: usize,
}

impl Model {
    async fn compare(&self, log: &mut LogStore, rng: &mut SmallRng, place: &str) {
        let ids = |entries: io::Result<Vec<LogEntry>>| Vec::from_iter(entries.expect(place).iter().map(|it| it.log_id));
        let (purged, kept) = self.ids.split_at(self.purged);
        let state = log.get_log_state().await.unwrap();
        assert_eq!(state.last_purged_log_id.as_ref(), purged.last(), "{place}");
        assert_eq!(state.last_log_id.as_ref(), self.ids.last(), "{place}");
        assert_eq!(ids(log.try_get_log_entries(..).await), kept, "{place}");

        let start = rng.random_range(self.purged.saturating_sub(1)..=self.ids.len());
        let wanted = &self.ids[start..rng.random_range(start..=self.ids.len())];
        let range = start as u64..(start + wanted.len()) as u64;
        let replicated = ids(log.limited_get_log_entries(range.start, range.end).await);
        if start < self.purged {
            assert_eq!(replicated, [], "{place}");
        } else {
            assert!(wanted.starts_with(&replicated) && wanted.first() == replicated.first(), "{place}: {replicated:?}");
            assert_eq!(ids(log.entries_stream(range).await.try_collect().await), wanted, "{place}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_log_reads_like_a_list_whenever_its_batches_reach_the_disk() {
    for seed in 0..40 {
        let mut rng = SmallRng::seed_from_u64(seed);
        let disk = MemoryDisk::new();
        let mut store = Store::open(&disk);
        let mut model = Model::default();
        // Each step has a term of its own, so that no entry equals one that it replaces.
        for term in 1..=100 {
            let mut log = store.log.clone();
            let end = model.ids.len();
            match rng.random_range(0..20) {
                0..10 => {
                    model.ids.extend((end as u64..).take(rng.random_range(1..4)).map(|index| log_id(term, index)));
                    log.append(model.ids[end..].iter().copied().map(blank), Flushed::noop()).await.unwrap();
                    store.queued(model.ids.len() - end);
                }
                10..15 if store.unwritten > 0 => store.write_batch().await,
                15..18 => {
                    model.ids.truncate(rng.random_range(model.purged..=end));
                    store.complete(log.truncate_after(model.ids.last().copied())).await;
                }
                18 => {
                    // An installed snapshot purges beyond the log's end.
                    model.purged = rng.random_range(model.purged + 1..end + 3);
                    model.ids.extend((end..model.purged).map(|index| log_id(term, index as u64)));
                    store.complete(log.purge(model.ids[model.purged - 1])).await;
                }
                19 => {
                    model.ids.truncate(end - store.unwritten);
                    disk.crash();
                    drop(store);
                    log.close().await;
                    store = Store::open(&disk);
                }
                _ => {}
            }
            // The cache evicts by age.
            tokio::time::advance(Duration::from_millis(rng.random_range(0..700))).await;
            model.compare(&mut store.log, &mut rng, &format!("seed {seed}, step {term}")).await;
        }
    }
}
