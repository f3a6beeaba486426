use std::{fs::File, ops::Range, path::Path};

use bytes::Bytes;
use rustix::io::Errno;

use super::{
    CHUNK_BYTES_MAX, COPY_SEGMENT_BYTES, Database, SEGMENT_BYTES, SLICE_CHUNKS_MIN, create, open_with_retries,
};
use crate::storage::backends::{Kept, Mark, ReadLog, Write};

fn record(index: u64, bytes: usize) -> Bytes {
    (0..bytes).map(|at| (at as u64 * 31 + index) as u8).collect::<Vec<u8>>().into()
}

fn append(database: &mut Database, index: u64, bytes: usize) {
    database.write(&[Write::Append { index, record: record(index, bytes) }]).unwrap();
}

fn open(directory: &Path) -> Database {
    let mut database = Database::open(&directory.join("log")).unwrap();
    database.prepare().unwrap();
    database
}

#[test]
fn records_of_every_size_are_read_back() {
    let directory = tempfile::tempdir().unwrap();
    let sizes = [0, 1, CHUNK_BYTES_MAX - 5, CHUNK_BYTES_MAX - 4, CHUNK_BYTES_MAX - 3, 2 * CHUNK_BYTES_MAX - 4, 3 << 20];
    let mut database = open(directory.path());
    for (bytes, index) in sizes.into_iter().zip(5..) {
        append(&mut database, index, bytes);
    }
    database.write(&[Write::Mark { mark: Mark::Vote, value: Bytes::from_static(b"vote") }]).unwrap();
    assert!(!database.is_durable());
    database.end_batch().unwrap();
    assert!(database.is_durable());
    drop(database);
    let database = open(directory.path());
    assert_eq!(database.bounds().unwrap(), Some((5, 11)));
    let expected: Vec<_> = sizes.into_iter().zip(5..).map(|(bytes, index)| (index, record(index, bytes))).collect();
    assert_eq!(database.read(0..100, usize::MAX).unwrap(), expected);
    assert_eq!(database.read(6..8, usize::MAX).unwrap(), expected[1..3]);
    assert_eq!(database.read(7..7, usize::MAX).unwrap(), []);
    assert_eq!(database.read(7..12, 1).unwrap(), expected[2..3], "one record at least, and no more than asked for");
    assert_eq!(database.mark(Mark::Vote).unwrap(), Some(Bytes::from_static(b"vote")));
    assert_eq!(database.mark(Mark::Purged).unwrap(), None);
}

/// sled syncs when it closes the database. After one failed sync, that sync would fail too, and
/// sled would panic.
#[test]
fn after_a_failed_sync_the_database_is_never_closed() {
    for fails in [false, true] {
        let directory = tempfile::tempdir().unwrap();
        let mut database = open(directory.path());
        append(&mut database, 0, 10);
        if fails {
            // Swap in a device that can't be synced.
            database.file = File::open("/dev/null").unwrap();
        }
        assert_eq!(database.end_batch().is_err(), fails);
        drop(database);
        // Reopening fails exactly if the database was left open and still holds its lock. Retry,
        // because sled's threads release the lock only a little after a close.
        assert_eq!(open_with_retries(&directory.path().join("log")).is_err(), fails);
    }
}

#[test]
fn a_purge_removes_slices_larger_than_the_last_batch() {
    let directory = tempfile::tempdir().unwrap();
    let mut database = open(directory.path());
    let slice = SLICE_CHUNKS_MIN as u64;
    let small: Vec<_> = (0..100).map(|index| Write::Append { index, record: record(index, 10) }).collect();
    database.write(&small).unwrap();
    // This record takes four chunks.
    append(&mut database, 100, 3 * CHUNK_BYTES_MAX);
    assert_eq!(database.remove_some(0..101).unwrap(), slice + 4);
    assert_eq!(database.remove_some(slice + 4..101).unwrap(), 2 * slice + 4);
    assert_eq!(database.bounds().unwrap(), Some((2 * slice + 4, 100)));
    database.write(&[Write::Remove { indexes: 0..86 }]).unwrap();
    assert_eq!(database.remove_some(86..101).unwrap(), 100, "a slice may end inside a record");
    assert_eq!(database.remove_some(100..101).unwrap(), 101);
    assert_eq!(database.bounds().unwrap(), None);
}

#[test]
fn an_incomplete_last_record_is_dropped_at_the_start() {
    // The larger record is spaced, so a crash leaves an empty value in the place of its last chunk.
    for (bytes, chunk, left) in [(40_000, 2, None), (100_000, 15, Some(&[][..]))] {
        let directory = tempfile::tempdir().unwrap();
        let mut database = open(directory.path());
        append(&mut database, 1, 100);
        append(&mut database, 2, bytes);
        database.log.fetch_and_update(super::key(2, chunk), |_| left).unwrap().unwrap();
        drop(database);
        assert_eq!(open(directory.path()).read(0..5, usize::MAX).unwrap(), vec![(1, record(1, 100))]);
    }
}

#[test]
fn sled_writes_a_large_record_less_than_twice_until_it_is_purged() {
    const BYTES: usize = 300_000;
    let directory = tempfile::tempdir().unwrap();
    let mut database = open(directory.path());
    (0..20).for_each(|index| append(&mut database, index, BYTES));
    database.write(&[Write::Remove { indexes: 0..20 }]).unwrap();
    database.end_batch().unwrap();
    assert!(database.synced_bytes() < 2 * 20 * BYTES as u64, "{}", database.synced_bytes());
}

#[test]
fn a_database_keeps_the_segment_size_of_a_former_version() {
    for segment_bytes in [512 << 10, 2 << 20, 8 << 20] {
        let directory = tempfile::tempdir().unwrap();
        create(&directory.path().join("log"), segment_bytes).unwrap();
        append(&mut open(directory.path()), 1, 100_000);
        let database = open(directory.path());
        assert_eq!(database.db.context.segment_size, segment_bytes);
        assert_eq!(database.read(0..5, usize::MAX).unwrap(), vec![(1, record(1, 100_000))]);
    }
}

/// This is rule 3. Each sync also asserts rule 5.
#[test]
fn large_records_leave_no_blob_with_any_segment_size_nor_in_a_copy() {
    const BYTES: usize = 300_000;
    let churn = |path: &Path, indexes: Range<u64>| {
        let mut database = Database::open(path).unwrap();
        for index in indexes {
            append(&mut database, index, BYTES);
            database.remove_some(0..index.saturating_sub(8)).unwrap();
            assert_eq!(path.join("blobs").read_dir().unwrap().count(), 0, "record {index} in {}", path.display());
        }
        database.end_batch().unwrap();
        database
    };
    for segment_bytes in [512 << 10, 2 << 20, SEGMENT_BYTES] {
        let directory = tempfile::tempdir().unwrap();
        let (log, copy) = (directory.path().join("log"), directory.path().join("copy"));
        create(&log, segment_bytes).unwrap();
        churn(&log, 0..16).copy_to(&copy, &Kept::from_index(8), COPY_SEGMENT_BYTES).unwrap();
        let expected: Vec<_> = (12..20).map(|index| (index, record(index, BYTES))).collect();
        assert!(churn(&copy, 16..20).read(12..20, usize::MAX).unwrap() == expected, "{segment_bytes}");
    }
}

#[test]
fn a_batch_of_four_large_values_takes_one_sync() {
    let directory = tempfile::tempdir().unwrap();
    let mut database = open(directory.path());
    let synced_to = database.synced_to;
    (0..4).for_each(|index| append(&mut database, index, 64 << 10));
    assert_eq!(database.synced_to, synced_to, "the batch was synced before its end");
}

#[test]
fn a_thousand_small_records_take_one_sync_even_after_a_large_one() {
    let directory = tempfile::tempdir().unwrap();
    let mut database = open(directory.path());
    let synced_to = database.synced_to;
    append(&mut database, 0, CHUNK_BYTES_MAX);
    (1..=1000).for_each(|index| append(&mut database, index, 100));
    assert_eq!(database.synced_to, synced_to, "the batch was synced before its end");
    (1001..=10_000).for_each(|index| append(&mut database, index, 100));
    assert_ne!(database.synced_to, synced_to, "rule 5 still bounds a batch");
    database.end_batch().unwrap();
    let digest = database.digest;
    drop(database);
    assert_eq!(open(directory.path()).digest, digest);
}

#[test]
fn a_database_without_its_segment_size_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    append(&mut open(directory.path()), 1, 10);
    std::fs::write(directory.path().join("log/conf"), b"").unwrap();
    let refused = Database::open(&directory.path().join("log")).err().unwrap();
    assert_eq!(refused.kind(), std::io::ErrorKind::InvalidData, "{refused}");
}

#[test]
fn leftovers_of_an_interrupted_open_do_no_harm() {
    let directory = tempfile::tempdir().unwrap();
    append(&mut open(directory.path()), 1, 10);
    std::fs::write(directory.path().join("log/snap.0000000000000000.generating"), b"half").unwrap();
    assert_eq!(open(directory.path()).bounds().unwrap(), Some((1, 1)));
}

/// After a damaged record, sled silently skips the rest of that segment but keeps all later
/// segments. Only the digest reveals that loss.
#[test]
fn the_digest_shows_a_change_that_the_database_has_lost() {
    let directory = tempfile::tempdir().unwrap();
    let mut database = open(directory.path());
    database.write(&[Write::Mark { mark: Mark::Vote, value: record(2, 9) }]).unwrap();
    let digest = database.digest;
    drop(database);
    let database = open(directory.path());
    assert_eq!(database.digest, digest);
    database.marks.insert(Mark::Vote.name(), &record(1, 9)[..]).unwrap();
    drop(database);
    assert_ne!(open(directory.path()).digest, digest);
}

/// A link to itself fails each look-up, as a file on a failed disk does.
#[test]
fn a_file_that_cant_be_looked_up_is_neither_missing_nor_damaged() {
    for name in ["log/conf", "log/db", "log"] {
        let directory = tempfile::tempdir().unwrap();
        drop(open(directory.path()));
        let file = directory.path().join(name);
        std::fs::rename(&file, directory.path().join("aside")).unwrap();
        std::os::unix::fs::symlink(&file, &file).unwrap();
        let Err(error) = Database::open(&directory.path().join("log")) else { panic!("{name} opens") };
        assert_eq!(Errno::from_io_error(&error), Some(Errno::LOOP), "{name}: {error}");
    }
}

#[test]
fn small_batches_rarely_lengthen_the_file_and_a_restart_finds_them_all() {
    let directory = tempfile::tempdir().unwrap();
    let length = || directory.path().join("log/db").metadata().unwrap().len();
    let mut lengths = Vec::new();
    for indexes in [0..300, 300..600] {
        let mut database = open(directory.path());
        for index in indexes {
            append(&mut database, index, 300);
            database.end_batch().unwrap();
            lengths.push(length());
        }
    }
    lengths.dedup();
    assert!(lengths.len() < 20, "{lengths:?}");
    let expected: Vec<_> = (0..600).map(|index| (index, record(index, 300))).collect();
    assert_eq!(open(directory.path()).read(0..600, usize::MAX).unwrap(), expected);
}
