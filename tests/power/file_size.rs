//! The database's file stays small under load. This test needs a process of its own: sled frees a
//! segment only after every thread in the process has returned from its current sled call, so other
//! tests could delay the freeing.
#![cfg(not(madsim))]

use bytes::Bytes;
use ringfence_raft::engine::{
    LogEngine, ReadLog as _, Write,
    disk::{DiskEngine, create},
};

/// Each sync also asserts that the write budget is kept (rule 5 in `sled.rs`). This test puts that
/// assertion under stress by using small segments, and by keeping sled's cleaner as busy as
/// possible.
#[test]
fn the_file_stops_growing_when_the_log_is_purged() {
    const KEPT: u64 = 256;
    let directory = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
    let path = directory.path().join("log");
    create(&path, 512 << 10).unwrap();
    let (engine, record) = (DiskEngine::open(&path).unwrap(), Bytes::from(vec![7; 4000]));
    let (mut first, mut longest) = (0, 0);
    for next in (16..=8000).step_by(16) {
        let batch: Vec<_> = (next - 16..next).map(|index| Write::Append { index, record: record.clone() }).collect();
        engine.write(&batch).unwrap();
        engine.sync().unwrap();
        // Purge all but the newest records from time to time, as a member does after a snapshot.
        first = engine.remove_some(first..(next / KEPT * KEPT).saturating_sub(KEPT)).unwrap();
        longest = longest.max(engine.disk_bytes());
    }
    assert!(engine.bounds().unwrap().is_some_and(|(first, last)| last - first < 3 * KEPT));
    println!("the file had at most {longest} bytes");
    assert!(longest < 20 << 20, "{longest} bytes, for at most 2 MB of records out of 32 MB");
}
