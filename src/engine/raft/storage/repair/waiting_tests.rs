use tokio::time::advance;

use super::*;
use crate::{storage::held::Held, tests::fixtures::scratch};

#[tokio::test(start_paused = true)]
async fn news_of_a_barrier_renew_the_patience() {
    let directory = scratch();
    let repair = Repair {
        flaw: Flaw::new(directory.path(), "it is damaged"),
        standby: Arc::default(),
        home: Held::open(directory.path()).unwrap(),
        file: pb::MemberFile::default(),
        committed: None,
        is_waiting: AtomicBool::new(true),
        moving: Mutex::default(),
        deadline: Mutex::new((None, Refusal::NoBarrier)),
    };
    for _ in 0..3 {
        assert!(repair.has_failed().is_none());
        repair.heard_of_barrier();
        advance(PATIENCE * 3 / 4).await;
    }
    advance(PATIENCE).await;
    assert!(repair.has_failed().is_some());
}

#[test]
fn a_resumed_repair_notes_that_its_files_have_moved() {
    let directory = scratch();
    let home = Held::open(directory.path()).unwrap();
    home.begin_evidence("kept", "it is damaged").unwrap();
    let repair = pb::Repair { step: Step::Moving.into(), folder: "kept".to_owned(), wall_ms: 1 };
    let file = pb::MemberFile { instance: 7, repair: Some(repair), ..Default::default() };
    assert!(resume(&*home, &MemberFile::new(home.clone(), &Ok(Some(file.clone()))), &file).unwrap());
    assert_eq!(member_file::step(&member_file::read(&*home).unwrap().unwrap()), Step::Moved);
}
