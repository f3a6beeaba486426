use std::fs;

use super::*;
use crate::tests::fixtures::scratch;

#[test]
fn a_new_folder_gets_a_name_that_is_free() {
    let mut taken = Vec::new();
    for _ in 0..3 {
        taken.push(folder_name(SystemTime::UNIX_EPOCH, &taken));
    }
    assert_eq!(taken, ["1970-01-01T00-00-00Z", "1970-01-01T00-00-00Z.2", "1970-01-01T00-00-00Z.3"]);
}

#[test]
fn the_member_file_is_replaced_and_removed() {
    let directory = scratch();
    let home = Held::open(directory.path()).unwrap();
    for bytes in [None, Some(&b"first"[..]), Some(b"second"), None] {
        home.write_member_file(bytes).unwrap();
        assert_eq!(home.read_member_file().unwrap().as_deref(), bytes);
    }
}

/// A link to itself fails each look-up, as a file on a failed disk does.
#[test]
fn a_file_that_cant_be_read_is_not_missing() {
    let directory = scratch();
    let home = Held::open(directory.path()).unwrap();
    std::os::unix::fs::symlink(home.paths.damaged(), home.paths.damaged()).unwrap();
    home.evidence().unwrap_err();
}

#[test]
fn a_folder_behind_a_link_is_movable_but_a_single_file_is_not() {
    let (directory, elsewhere) = (scratch(), scratch());
    std::os::unix::fs::symlink(elsewhere.path(), directory.path().join("log")).unwrap();
    let home = Held::open(directory.path()).unwrap();
    assert!(home.is_movable().unwrap());
    std::os::unix::fs::symlink("/dev/null", home.paths.log().db()).unwrap();
    assert!(!home.is_movable().unwrap());
}

#[test]
fn the_files_move_beside_their_note_and_overwrite_nothing() {
    let directory = scratch();
    let home = Held::open(directory.path()).unwrap();
    home.make_snapshots().unwrap();
    fs::write(home.paths.snapshots().join("kept.snapshot"), "").unwrap();
    assert_eq!(home.remains(&[]).unwrap(), (vec!["kept.snapshot".to_owned()], Vec::new()));
    fs::write(home.paths.marker(), "old").unwrap();
    home.make_log().unwrap().create_folder(READY).unwrap();
    fs::write(home.paths.log().db(), "").unwrap();
    assert_eq!(home.evidence().unwrap(), None);

    home.begin_evidence("first", "a bit has flipped").unwrap();
    home.move_aside("first").unwrap();
    assert_eq!(home.evidence().unwrap(), Some(vec!["first".to_owned()]));
    let place = Paths::new(&home.paths.damaged().join("first"));
    assert_eq!(fs::read_to_string(place.directory.join(NOTE)).unwrap(), "a bit has flipped\n");
    assert!(place.snapshots().join("kept.snapshot").exists() && home.snapshots().unwrap().names().unwrap().is_empty());

    assert!(place.log().db().exists() && home.log().unwrap().names().unwrap().is_empty());

    fs::write(home.paths.marker(), "new").unwrap();
    home.move_aside("first").unwrap_err();
    assert_eq!(fs::read_to_string(place.marker()).unwrap(), "old");
}

/// A reload reads the whole file from the disk twice, and first syncs it.
#[test]
fn a_search_for_marks_reloads_no_file() {
    let directory = scratch();
    let home = Held::open(directory.path()).unwrap();
    // A link to itself fails a reload.
    std::os::unix::fs::symlink(home.paths.tail(), home.paths.tail()).unwrap();
    home.remains(&[Mark::Identity]).unwrap();
}
