use tokio::time::advance;

use super::*;
use crate::{
    storage::held::Held,
    tests::fixtures::{log_id, scratch},
};

fn waiting(directory: &std::path::Path) -> Repair {
    Repair {
        flaw: Flaw::new(directory, "it is damaged"),
        standby: Arc::default(),
        home: Held::open(directory).unwrap(),
        file: pb::MemberFile { voters_since: Some(codec::log_id_to(&log_id(2, 50))), ..Default::default() },
        committed: None,
        is_waiting: AtomicBool::new(true),
        moving: Mutex::default(),
        deadline: Mutex::new((None, Refusal::NoBarrier)),
    }
}

#[tokio::test(start_paused = true)]
async fn a_refused_offer_names_the_reason_but_a_later_barrier_still_counts() {
    let directory = scratch();
    for (since, has_room, refusal) in [(49, true, Refusal::FormerMembers), (50, false, Refusal::NoRoom)] {
        let repair = waiting(directory.path());
        assert_eq!(repair.consider(Some(log_id(2, since)), has_room), Err(refusal.clone()));
        assert!(repair.has_failed().is_none());
        advance(PATIENCE).await;
        assert!(repair.has_failed().unwrap().to_string().contains(&refusal.to_string()));
        repair.heard_of_barrier();
        assert!(repair.has_failed().is_none());
    }
}

#[tokio::test(start_paused = true)]
async fn news_of_a_barrier_renew_the_patience() {
    let directory = scratch();
    let repair = waiting(directory.path());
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
