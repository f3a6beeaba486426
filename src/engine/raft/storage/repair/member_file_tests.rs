use std::fs;

use super::*;
use crate::{storage::held::Held, tests::fixtures::scratch};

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
