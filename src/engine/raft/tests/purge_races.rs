//! Tests reads that race with a purge of the log.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use futures::StreamExt;
use openraft::{RaftLogReader, storage::RaftLogStorage};

use super::fixtures::{blank, log_id, open_disk};
use crate::{
    DataPlace, MemoryDisk,
    storage::log_store::{LogStore, NEXT_ENTRY_PURGED},
    types::{Flushed, LogEntry},
};

/// Builds a log with entries 0 to 9, and purges 0 to 4.
async fn purged() -> LogStore {
    let mut log = open_disk(1, DataPlace::Memory(MemoryDisk::new())).unwrap().log;
    log.append((0..10).map(|index| blank(log_id(1, index))), Flushed::noop()).await.unwrap();
    log.purge(log_id(1, 4)).await.unwrap();
    log
}

fn indexes(entries: &[LogEntry]) -> Vec<u64> {
    entries.iter().map(|entry| entry.log_id.index).collect()
}

#[tokio::test]
async fn replication_never_skips_purged_entries() {
    let mut log = purged().await;
    assert_eq!(indexes(&log.limited_get_log_entries(5, 10).await.unwrap()), [5, 6, 7, 8, 9]);
    let purged_flag = Arc::new(AtomicBool::new(false));
    let found = NEXT_ENTRY_PURGED.scope(purged_flag.clone(), log.limited_get_log_entries(5, 10)).await.unwrap();
    assert_eq!((found.len(), purged_flag.load(Ordering::Acquire)), (5, false));
    let found = NEXT_ENTRY_PURGED.scope(purged_flag.clone(), log.limited_get_log_entries(4, 10)).await.unwrap();
    assert_eq!(indexes(&found), [0; 0], "entry 4 is gone, and 5 isn't the next one after 3");
    assert!(purged_flag.load(Ordering::Acquire), "the stream is notified that it can't continue");
}

#[tokio::test]
async fn a_range_read_omits_only_the_purged_prefix() {
    let mut log = purged().await;
    assert_eq!(indexes(&log.try_get_log_entries(2..8).await.unwrap()), [5, 6, 7]);
    assert_eq!(indexes(&log.try_get_log_entries(0..3).await.unwrap()), [0; 0]);
}

#[tokio::test]
async fn reading_purged_entries_for_apply_fails() {
    let mut log = purged().await;
    let whole: Vec<_> = log.entries_stream(5..9).await.collect().await;
    assert!(whole.len() == 4 && whole.iter().all(Result::is_ok), "{whole:?}");
    let broken: Vec<_> = log.entries_stream(3..9).await.collect().await;
    assert!(matches!(&broken[..], [Err(error)] if error.to_string().contains("index 3")), "{broken:?}");
}

#[tokio::test]
async fn a_stream_that_would_delay_an_urgent_purge_ends() {
    let mut log = purged().await;
    log.stop_sending_up_to(6);
    for (start, entries, ends) in [(7, 3, false), (6, 0, true)] {
        let ended = Arc::new(AtomicBool::new(false));
        let found = NEXT_ENTRY_PURGED.scope(ended.clone(), log.limited_get_log_entries(start, 10)).await.unwrap();
        assert_eq!((found.len(), ended.load(Ordering::Acquire)), (entries, ends));
    }
}
