//! Tests the log's replacement. `tests/power` cuts it at each step.

use ringfence_machine::folder::Folder;

use super::*;
use crate::storage::backends::{
    layout,
    replacement::{commit, discard, finish},
};

#[test]
fn another_logs_file_is_no_damage_and_no_rewrite_touches_it() {
    let other = scratch();
    let engine = open(other.path()).unwrap();
    sync(&engine, &[append(1, 10)]);
    close(other.path(), engine);
    for name in ["log/db", "log.synced"] {
        let directory = scratch();
        let engine = open(directory.path()).unwrap();
        sync(&engine, &[append(1, 10)]);
        let file = directory.path().join(name);
        let put_in_place = |source: &Path| {
            fs::copy(source.join(name), directory.path().join("draft")).unwrap();
            fs::rename(directory.path().join("draft"), &file).unwrap();
        };
        put_in_place(directory.path());
        assert_eq!(engine.expect_own_files(), Ok(()), "a copy of its own file can be mended");
        put_in_place(other.path());
        assert_eq!(engine.expect_own_files().unwrap_err().path, file);
        engine.rewrite(&Kept::from_index(0), None).unwrap_err();
        assert!(fs::read(file).unwrap() == fs::read(other.path().join(name)).unwrap());
    }
}

#[test]
fn a_log_behind_a_link_is_rewritten_there_and_its_evidence_changes_the_volume() {
    let (directory, volume) = (scratch(), tempfile::tempdir().unwrap());
    std::os::unix::fs::symlink(volume.path(), directory.path().join("log")).unwrap();
    fs::write(volume.path().join("notes"), "not the member's").unwrap();
    let engine = open(directory.path()).unwrap();
    sync(&engine, &[append(1, 100), append(2, 100)]);
    flip(&volume.path().join("db"), position(&volume.path().join("db"), &record(1, 100)));
    let damaged = fs::read(volume.path().join("db")).unwrap();
    engine.rewrite(&Kept::from_index(2), Some("finding")).unwrap().unwrap();
    assert!(fs::read(directory.path().join(".damaged/finding/log/db")).unwrap() == damaged);
    assert!(directory.path().join("log").is_symlink() && volume.path().join("notes").exists());
    close(directory.path(), engine);
    assert_eq!(records(&open(directory.path()).unwrap()), [(2, record(2, 100))]);
}

#[test]
fn a_creation_that_was_cut_off_begins_again() {
    let directory = scratch();
    fs::create_dir_all(directory.path().join("log/.new")).unwrap();
    fs::write(directory.path().join("log/.new/conf"), "half").unwrap();
    assert_eq!(open(directory.path()).unwrap().bounds().unwrap(), None);
}

#[test]
fn only_the_first_refused_start_copies_the_log() {
    let (directory, engine) = with_small_segments();
    sync(&engine, &[append(1, 100), append(2, 100)]);
    close(directory.path(), engine);
    let (file, new) = (directory.path().join("log/db"), directory.path().join("log/.new"));
    let at = position(&file, &record(1, 100));
    flip(&file, at);
    assert!(open(directory.path()).is_err());
    // A start that made a copy would empty this folder first.
    fs::write(new.join("witness"), "").unwrap();
    assert_refused(directory.path(), "log/db", "damaged");
    assert!(new.join("witness").exists());
    flip(&file, at);
    assert!(records(&open(directory.path()).unwrap()).len() == 2 && !new.exists());
}

#[test]
fn a_start_whose_copy_fills_the_disk_recovers_the_log_in_place() {
    let (directory, engine) = with_small_segments();
    sync(&engine, &[append(1, 10)]);
    close(directory.path(), engine);
    let held = Held::open(directory.path()).unwrap();
    let candidate = Candidate::open_with(&held, |_, _| Err(io::ErrorKind::StorageFull.into())).unwrap();
    assert_eq!(records(&candidate.accept().unwrap()), [(1, record(1, 10))]);
    assert!(!directory.path().join("log/.new").exists());
}

/// Creates files in `log`, each with its own name as its content.
fn log_with(files: &[&str]) -> (TempDir, Folder) {
    let directory = scratch();
    for name in files {
        let file = directory.path().join("log").join(name);
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, name).unwrap();
    }
    let log = Folder::open(&directory.path().join("log")).unwrap();
    (directory, log)
}

#[test]
fn a_committed_database_is_the_log_before_and_after_its_files_move() {
    let whole = ["db", "conf", "snap.1", "notes", ".ready/db", ".ready/conf", ".ready/snap.2"];
    let half_moved = ["db", "conf", "snap.2", "notes", ".ready/db"];
    for files in [&whole[..], &half_moved] {
        let (directory, log) = log_with(files);
        for _ in 0..2 {
            let database = layout::current(&Paths::new(directory.path())).unwrap();
            let mut names = layout::names(&database).unwrap();
            names.sort();
            assert_eq!(names, ["conf", "db", "snap.2"]);
            assert_eq!(fs::read_to_string(database.db()).unwrap(), ".ready/db");
            finish(&log).unwrap();
        }
        assert!(log.has("notes").unwrap() && !log.has(".ready").unwrap());
    }
}

/// A link to itself fails each look-up, as a folder on a failed disk does.
#[test]
fn a_committed_database_that_cant_be_listed_is_not_missing() {
    let (directory, log) = log_with(&["db"]);
    std::os::unix::fs::symlink(".ready", log.path().join(".ready")).unwrap();
    layout::current(&Paths::new(directory.path())).unwrap_err();
}

#[test]
fn half_a_database_is_never_committed() {
    for half in [".new/db", ".new/conf"] {
        let (_directory, log) = log_with(&[half, ".new/snap.1"]);
        commit(&log).unwrap_err();
    }
}

#[test]
fn a_discarded_file_loses_its_space_unless_it_has_another_name() {
    for is_evidence in [false, true] {
        let (directory, log) = log_with(&[".new/db"]);
        let file = log.path().join(".new/db");
        let held_by_sled = fs::File::open(&file).unwrap();
        if is_evidence {
            fs::hard_link(&file, directory.path().join("evidence")).unwrap();
        }
        discard(&log).unwrap();
        assert_eq!(held_by_sled.metadata().unwrap().len() > 0, is_evidence);
    }
}

#[test]
fn a_start_keeps_a_linked_file_in_its_place() {
    let (directory, engine) = with_small_segments();
    sync(&engine, &[append(1, 10)]);
    close(directory.path(), engine);
    let (link, target) = (directory.path().join("log/db"), directory.path().join("elsewhere"));
    fs::rename(&link, &target).unwrap();
    std::os::unix::fs::symlink(&target, &link).unwrap();
    assert_eq!(records(&open(directory.path()).unwrap()), [(1, record(1, 10))]);
    assert!(link.is_symlink());
}

#[test]
fn a_rewrite_keeps_the_segment_size_and_cuts_an_overlong_marker() {
    let (directory, engine) = with_small_segments();
    let marker = directory.path().join("log.synced");
    let bytes = fs::metadata(&marker).unwrap().len();
    fs::write(&marker, [1; 100]).unwrap();
    engine.rewrite(&Kept::from_index(0), None).unwrap().unwrap();
    assert_eq!(fs::metadata(&marker).unwrap().len(), bytes);
    assert_eq!(engine.log.lock().database.segment_bytes(), SEGMENT_BYTES);
}

#[test]
fn an_older_releases_tail_is_removed() {
    let (directory, engine) = with_small_segments();
    let tail = directory.path().join("log.tail");
    fs::write(&tail, "").unwrap();
    engine.remove_tail().unwrap();
    assert!(!tail.exists());
}

#[test]
fn an_emptied_file_is_a_flaw_but_one_that_cant_be_examined_is_not() {
    let (directory, engine) = with_small_segments();
    let conf = directory.path().join("log/conf");
    fs::write(&conf, "").unwrap();
    assert_eq!(engine.verify(), Err(Flaw::new(&conf, "it was emptied")));
    fs::remove_file(&conf).unwrap();
    std::os::unix::fs::symlink(&conf, &conf).unwrap();
    assert!(engine.verify().is_ok() && engine.is_in_place());
}

#[test]
fn a_rewrite_takes_the_newest_records_from_memory() {
    let directory = scratch();
    let engine = open(directory.path()).unwrap();
    sync(&engine, &[1, 2, 3].map(|index| append(index, 10)));
    let newest = (3, record(3, 100_000));
    engine.rewrite(&Kept { first: 2, newest: vec![newest.clone()] }, None).unwrap().unwrap();
    close(directory.path(), engine);
    assert_eq!(open(directory.path()).unwrap().read(0..9, usize::MAX).unwrap(), [(2, record(2, 10)), newest]);
}
