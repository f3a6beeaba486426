//! The simulated disk fails as Linux does. `tests/compat/disks` shows the same on a real kernel.

use super::*;

fn append(handle: &Handle, index: u64) -> io::Result<()> {
    handle.write(&[Write::Append { index, record: Bytes::from_static(b"entry") }])?;
    handle.sync()
}

fn indexes(disk: &MemoryDisk) -> Vec<u64> {
    disk.open().read(0..u64::MAX, usize::MAX).unwrap().into_iter().map(|(index, _)| index).collect()
}

/// The sync of entry 2 has failed, and the process has ended.
fn after_a_failed_sync() -> MemoryDisk {
    let disk = MemoryDisk::new();
    append(&disk.open(), 1).unwrap();
    disk.fail_syncs(true);
    append(&disk.open(), 2).unwrap_err();
    disk.fail_syncs(false);
    disk.end_process();
    disk
}

#[test]
fn an_entry_whose_sync_failed_is_readable_until_the_power_is_cut() {
    let disk = after_a_failed_sync();
    append(&disk.open(), 3).unwrap();
    assert_eq!(indexes(&disk), [1, 2, 3]);
    disk.crash();
    assert_eq!(indexes(&disk), [1, 3]);
}

#[test]
fn a_reload_drops_an_entry_whose_sync_failed() {
    let disk = after_a_failed_sync();
    disk.reload_log().unwrap();
    assert_eq!(indexes(&disk), [1]);
}

#[test]
fn an_ended_process_leaves_its_writes_unsynced_until_a_reload() {
    for (is_reloaded, left) in [(false, vec![]), (true, vec![1])] {
        let disk = MemoryDisk::new();
        disk.open().write(&[Write::Append { index: 1, record: Bytes::new() }]).unwrap();
        disk.end_process();
        assert_eq!(indexes(&disk), [1]);
        if is_reloaded {
            disk.reload_log().unwrap();
        }
        disk.crash();
        assert_eq!(indexes(&disk), left);
    }
}

#[test]
fn a_second_sync_succeeds_without_storing_the_file() {
    let disk = MemoryDisk::new();
    let content = || io::read_to_string(Files::open(&disk.open(), "file").unwrap().0).unwrap();
    let mut file = disk.open().create("draft").unwrap();
    file.write_all(b"ab").unwrap();
    disk.fail_syncs(true);
    file.sync().unwrap_err();
    disk.fail_syncs(false);
    file.sync().unwrap();
    disk.open().rename("draft", "file").unwrap();
    assert_eq!(content(), "ab");
    disk.crash();
    assert_eq!(content(), "\0\0");
}
