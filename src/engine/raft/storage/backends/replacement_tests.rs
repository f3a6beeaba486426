//! Tests the log's replacement. `tests/power` cuts it at each step.

use super::*;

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
        engine.rewrite(0, None).unwrap_err();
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
    engine.rewrite(2, Some("finding")).unwrap().unwrap();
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
