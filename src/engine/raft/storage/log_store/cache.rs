//! Caches the newest log entries. The cache serves nearly all the reads that replicate or apply
//! entries.

use std::{collections::VecDeque, ops::Range, time::Duration};

use ringfence_replica::tunable;
use tokio::time::Instant;

use super::placements::Placements;
use crate::types::{LogEntry, Payload};

/// The maximum total size of the durable entries in the cache. If a follower lags further behind,
/// its entries are read from the disk.
const CACHE_BYTES_MAX: usize = 4 << 20;

/// Durable entries are also evicted by age, when they are between `AGE` and twice `AGE` old.
/// Otherwise, when writes are rare, the cache would keep minutes' worth of entries that are never
/// read again.
const AGE: Duration = Duration::from_millis(500);

/// A cache of consecutive log entries. The newest cached entry is always the log's last entry.
#[derive(Default)]
pub struct Cache {
    entries: VecDeque<LogEntry>,
    bytes: usize,
    /// A recent sample of the log's growth: a time, and the index that was appended at that time. A
    /// new sample is taken when this sample is `AGE` old.
    noted: Option<(Instant, u64)>,
    /// The index in the sample before `noted`. Entries below this index are old enough to evict.
    old: u64,
    evicted: Placements,
}

impl Cache {
    /// The index of the first cached entry, if there is one.
    pub fn first(&self) -> Option<u64> {
        self.entries.front().map(|entry| entry.log_id.index)
    }

    /// About the memory that the cached entries take.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the placements of the entries that have left the cache.
    pub fn evicted(&self) -> &Placements {
        &self.evicted
    }

    /// Adds the next entry.
    pub fn push(&mut self, entry: LogEntry) {
        let (now, index) = (Instant::now(), entry.log_id.index);
        if self.noted.is_none_or(|(noted, _)| now.duration_since(noted) >= AGE) {
            self.old = self.noted.replace((now, index)).map_or(0, |(_, index)| index);
        }
        self.bytes += weight(&entry);
        self.entries.push_back(entry);
    }

    /// Evicts old entries up to `last`, which has just become durable. The cache doesn't remember
    /// `last`, because a truncation may already wait behind that entry's batch.
    pub fn durable(&mut self, last: u64) {
        let old = self.old;
        let may_go =
            |index, bytes| index <= last && (index < old || bytes > tunable("log-cache-bytes", CACHE_BYTES_MAX));
        while let Some(entry) = self.entries.pop_front_if(|entry| may_go(entry.log_id.index, self.bytes)) {
            self.bytes -= weight(&entry);
            self.evicted.keep(entry);
        }
    }

    /// Removes the entry at `from` and all later ones.
    pub fn truncate(&mut self, from: u64) {
        while let Some(entry) = self.entries.pop_back_if(|entry| entry.log_id.index >= from) {
            self.bytes -= weight(&entry);
        }
        self.old = self.old.min(from);
        self.evicted.truncate(from);
    }

    /// Removes the entry at `upto` and all earlier ones.
    pub fn purge(&mut self, upto: u64) {
        while let Some(entry) = self.entries.pop_front_if(|entry| entry.log_id.index <= upto) {
            self.bytes -= weight(&entry);
        }
    }

    /// Returns those of the entries in `indexes` that are cached.
    pub fn all_within(&self, indexes: Range<u64>) -> Vec<LogEntry> {
        self.entries.iter().filter(|entry| indexes.contains(&entry.log_id.index)).cloned().collect()
    }

    /// Returns the cached entries in `indexes`, and stops once their size reaches `bytes_max`.
    pub fn read(&self, indexes: Range<u64>, bytes_max: usize) -> Vec<LogEntry> {
        let Some(first) = self.first() else { return Vec::new() };
        let Some(skip) = indexes.start.checked_sub(first) else { return Vec::new() };
        let mut bytes = 0;
        let within = self.entries.iter().skip(skip as usize).take_while(|entry| {
            let fits = entry.log_id.index < indexes.end && bytes < bytes_max;
            bytes += size(entry);
            fits
        });
        within.cloned().collect()
    }
}

/// Estimates an entry's size on the wire, in bytes.
pub fn size(entry: &LogEntry) -> usize {
    match &entry.payload {
        Payload::Normal(proposal) => proposal.bytes.len() + 32,
        Payload::Blank | Payload::Membership(_) => 64,
    }
}

/// Estimates an entry's size in memory, in bytes. An entry is kept both encoded and decoded, but
/// its data counts only once, because the decoded requests point into the encoded bytes.
fn weight(entry: &LogEntry) -> usize {
    const ENTRY: usize = 384;
    const REQUEST: usize = 512;
    let requests = match &entry.payload {
        Payload::Normal(proposal) => proposal.entry.requests.len(),
        Payload::Blank | Payload::Membership(_) => 0,
    };
    size(entry) + ENTRY + REQUEST * requests
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::fixtures::{blank, log_id};

    #[tokio::test(start_paused = true)]
    async fn old_entries_are_evicted_once_they_are_durable() {
        let mut cache = Cache::default();
        for index in 1..=5 {
            cache.push(blank(log_id(1, index)));
            tokio::time::advance(AGE).await;
        }
        cache.durable(2);
        assert_eq!(cache.first(), Some(3), "entries that aren't durable stay cached, however old");
        cache.durable(5);
        assert_eq!(cache.first(), Some(4), "the newest stay");
    }
}
