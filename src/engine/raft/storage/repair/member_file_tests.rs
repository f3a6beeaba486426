use std::fs;

use super::*;
use crate::{
    storage::held::Held,
    tests::fixtures::{log_id, scratch, voters_since},
};

fn accepted(home: &Arc<Held>) -> MemberFile {
    let file = MemberFile::new(home.clone(), &Ok(None));
    file.accept(&pb::Identity { instance: 7, ..Default::default() });
    file
}

#[test]
fn only_a_wrong_file_is_mended() {
    let directory = scratch();
    let home = Held::open(directory.path()).unwrap();
    let file = accepted(&home);
    assert_eq!(file.mend().unwrap(), None);
    fs::remove_file(home.paths.member()).unwrap();
    assert!(file.mend().unwrap().is_some());
    assert_eq!(read(&*home).unwrap().unwrap().instance, 7);
}

#[test]
fn another_clusters_file_is_not_mended() {
    let directory = scratch();
    let home = Held::open(directory.path()).unwrap();
    let own = accepted(&home);
    own.expect_own().unwrap();
    MemberFile::new(home.clone(), &Ok(None)).accept(&pb::Identity { instance: 8, ..Default::default() });
    assert!(own.expect_own().is_err() && own.mend().is_err());
    assert_eq!(read(&*home).unwrap().unwrap().instance, 8);
}

/// An outdated file could hide a quarantine.
#[test]
fn a_file_that_cant_be_updated_goes_unless_a_repair_needs_it() {
    for (step, stays) in [(Step::Done, false), (Step::Moved, true)] {
        let directory = scratch();
        let home = Held::open(directory.path()).unwrap();
        let file = accepted(&home);
        file.note_repair(pb::Repair { step: step.into(), ..Default::default() }).unwrap();
        fs::create_dir(home.paths.member().with_extension("new")).unwrap();
        file.change_or_remove(|file| file.voters.push(1));
        assert_eq!(home.paths.member().exists(), stays, "{step:?}");
    }
}

#[test]
fn the_file_repeats_a_quarantine() {
    let directory = scratch();
    let home = Held::open(directory.path()).unwrap();
    let file = accepted(&home);
    let is_quarantined = || read(&*home).unwrap().unwrap().quarantined;
    assert!(!is_quarantined());
    file.note_identity(&pb::Identity { instance: 7, quarantined_wall_ms: 1, ..Default::default() });
    assert!(is_quarantined());
}

#[test]
fn an_accepted_directory_ends_a_refusal_but_no_repair() {
    for (before, after) in [(Step::Refused, Step::Done), (Step::Moved, Step::Moved)] {
        let directory = scratch();
        let home = Held::open(directory.path()).unwrap();
        let file = accepted(&home);
        file.note_repair(pb::Repair { step: before.into(), ..Default::default() }).unwrap();
        file.accept(&pb::Identity { instance: 7, ..Default::default() });
        assert_eq!(step(&read(&*home).unwrap().unwrap()), after);
    }
}

#[test]
fn the_newest_voters_stay_until_the_directory_has_another_instance() {
    let directory = scratch();
    let home = Held::open(directory.path()).unwrap();
    let file = accepted(&home);
    let since = || read(&*home).unwrap().unwrap().voters_since.map(|entry| entry.index);
    for index in [5, 9, 7] {
        file.note_voters(&voters_since(log_id(1, index)));
    }
    for (instance, expected) in [(7, Some(9)), (8, None)] {
        file.accept(&pb::Identity { instance, ..Default::default() });
        assert_eq!(since(), expected);
    }
}
