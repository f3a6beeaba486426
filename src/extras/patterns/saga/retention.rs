//! Deletes the oldest ended runs when the ended runs exceed a limit on their number, age or size.
//!
//! The worker that owns share 0 does this in periodic rounds. It keeps an index of the records
//! under `done/`, and each round reads only the records that are new. No watch is needed.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use ringfence_client::{Compare, GetOptions, Op, Revision, Txn};
use tokio::time::{Instant, sleep};

use super::{
    engine::Engine,
    wait::{later, now_ms},
};
use crate::{error::Result, pages::end_of};

/// The pause between rounds: short while runs are ending, and longer otherwise.
const PAUSE_BUSY: Duration = Duration::from_secs(1);
const PAUSE_IDLE: Duration = Duration::from_secs(3);
/// The cluster's limit for the operations of a transaction.
const OPERATIONS_MAX: usize = 128;
/// The memory that a member needs for one key besides its name and value, rounded up.
const KEY_BYTES: u64 = 256;
/// By default, ended runs may use `1 / STATE_PARTS` of the state's size limit.
const STATE_PARTS: u64 = 4;
/// If ended runs use fewer bytes than this, they can't fill the cluster's state, so the worker
/// doesn't ask for the state's limit.
const HARMLESS_BYTES: u64 = 256 << 10;
/// How long the worker caches the state's limit, which can change when the cluster's members
/// change.
const LIMIT_VALID: Duration = Duration::from_secs(60);

#[derive(Default)]
struct Index {
    /// The size and end time of each ended run. The map's key is the record's revision and key, so
    /// the oldest run comes first.
    runs: BTreeMap<(Revision, Bytes), (u64, u64)>,
    bytes: u64,
    /// The index has all runs that ended up to this revision.
    revision: Revision,
}

/// Deletes old runs in rounds, until the future is dropped.
pub(super) async fn run(engine: &Engine) {
    let (mut index, mut state_limit) = (Index::default(), None);
    loop {
        let before = index.runs.last_key_value().map(|((revision, _), _)| *revision);
        if !engine.is_newest() {
            index = Index::default();
        } else if let Err(error) = index.trim(engine, &mut state_limit).await {
            engine.report(error);
        }
        let is_idle = index.runs.last_key_value().map(|((revision, _), _)| *revision) == before;
        sleep(if is_idle { PAUSE_IDLE } else { PAUSE_BUSY }).await;
    }
}

impl Index {
    async fn trim(&mut self, engine: &Engine, state_limit: &mut Option<(Instant, u64)>) -> Result<()> {
        if !self.catch_up(engine).await? {
            *self = Self::default();
            self.catch_up(engine).await?;
        }
        let keep = engine.settings.keep;
        let bytes_max = match keep.bytes {
            Some(bytes) => bytes,
            None if self.bytes <= HARMLESS_BYTES => u64::MAX,
            None => limit_of_state(engine, state_limit).await? / STATE_PARTS,
        };
        loop {
            let (mut runs, mut bytes, now_ms) = (self.runs.len() as u64, self.bytes, now_ms());
            let (mut txn, mut batch) = (Txn::new(), 0);
            for ((revision, key), (size, ended_ms)) in self.runs.iter().take(OPERATIONS_MAX) {
                let is_old = keep.age.is_some_and(|age| later(*ended_ms, age) <= now_ms);
                if !is_old && runs <= keep.runs && bytes <= bytes_max {
                    break;
                }
                txn = txn.when(Compare::mod_revision(key).equals(*revision)).then(Op::delete(key));
                (runs, bytes, batch) = (runs - 1, bytes - size, batch + 1);
            }
            if batch == 0 {
                return Ok(());
            }
            if !engine.client.kv().txn(txn).await?.succeeded {
                *self = Self::default();
                return Ok(());
            }
            (0..batch).for_each(|_| drop(self.runs.pop_first()));
            self.bytes = bytes;
        }
    }

    /// Adds the runs that have ended since the last round. Returns false if the index is wrong,
    /// because another program has deleted or changed records.
    async fn catch_up(&mut self, engine: &Engine) -> Result<bool> {
        let prefix = engine.settings.keys.done("");
        let (mut start, end, mut first) = (prefix.clone().into_bytes(), end_of(&prefix), None);
        loop {
            let new = GetOptions::range(&start, &end).modified_in(self.revision + 1..);
            let page = engine.client.kv().get_with(new).await?;
            // Ignore records newer than the first page's revision. The next round reads them.
            let (revision, count) = *first.get_or_insert((page.revision, page.count));
            for kv in page.kvs.iter().filter(|kv| kv.mod_revision <= revision) {
                let size = KEY_BYTES + (kv.key.len() + kv.value.len()) as u64;
                // Copy the key: a slice of the response would keep the whole page in memory.
                let place = (kv.mod_revision, Bytes::copy_from_slice(&kv.key));
                if self.runs.insert(place, (size, kv.modified_wall_ms)).is_none() {
                    self.bytes += size;
                }
            }
            match page.kvs.last() {
                Some(last) if page.more => start = [&last.key[..], &[0]].concat(),
                _ => {
                    self.revision = revision;
                    return Ok(self.runs.len() as u64 == count);
                }
            }
        }
    }
}

async fn limit_of_state(engine: &Engine, cached: &mut Option<(Instant, u64)>) -> Result<u64> {
    if let Some((_, bytes)) = cached.filter(|(at, _)| at.elapsed() < LIMIT_VALID) {
        return Ok(bytes);
    }
    let status = engine.client.cluster().status(true).await?;
    *cached = status
        .members
        .iter()
        .map(|member| member.state_bytes_max)
        .find(|bytes| *bytes > 0)
        .map(|bytes| (Instant::now(), bytes));
    Ok(cached.map_or(u64::MAX, |(_, bytes)| bytes))
}
