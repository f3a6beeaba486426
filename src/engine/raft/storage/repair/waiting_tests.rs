use tokio::time::advance;

use super::*;
use crate::{
    storage::held::Held,
    tests::fixtures::{log_id, scratch, voters_since},
};

fn waiting(directory: &std::path::Path) -> Repair {
    Repair {
        flaw: Flaw::new(directory, "it is damaged"),
        standby: Arc::default(),
        home: Held::open(directory).unwrap(),
        file: pb::MemberFile { voters_since: Some(codec::log_id_to(&log_id(2, 50))), ..Default::default() },
        committed: None,
        earlier_wall_ms: None,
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
        advance(BARRIER_TIMEOUT).await;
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
        advance(BARRIER_TIMEOUT * 3 / 4).await;
    }
    advance(BARRIER_TIMEOUT).await;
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

/// A snapshot of the cluster's present members that ends with this entry.
fn snapshot_up_to(last: LogId) -> SnapshotMeta {
    SnapshotMeta { last_log_id: Some(last), last_membership: voters_since(log_id(2, 50)) }
}

fn with_member_file(directory: &std::path::Path) -> (Repair, MemberFile) {
    let repair = Repair { committed: Some(log_id(4, 100)), ..waiting(directory) };
    let file = MemberFile::new(repair.home.clone(), &Ok(None));
    file.accept(&pb::Identity { instance: 7, ..Default::default() });
    (repair, file)
}

fn stored_step(repair: &Repair) -> Step {
    member_file::step(&member_file::read(&*repair.home).unwrap().unwrap())
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_that_lacks_a_commit_ends_the_repair_for_good() {
    let directory = scratch();
    let (repair, file) = with_member_file(directory.path());
    for last in [100, 200] {
        let replaced = repair.replace_files(&snapshot_up_to(log_id(4, last)), true, &file, &pb::Identity::default());
        assert_eq!(replaced.unwrap(), Err(Refusal::LeaderLacksCommit));
        repair.heard_of_barrier();
        assert!(repair.has_failed().is_some());
        assert_eq!(stored_step(&repair), Step::Refused);
    }
}

#[tokio::test(start_paused = true)]
async fn the_files_move_once_when_a_snapshot_fits() {
    let directory = scratch();
    let (repair, file) = with_member_file(directory.path());
    let sent = snapshot_up_to(log_id(4, 101));
    let replace = |has_room| repair.replace_files(&sent, has_room, &file, &pb::Identity::default()).unwrap();
    assert_eq!(replace(false), Err(Refusal::NoRoom));
    assert!(repair.is_waiting() && repair.has_failed().is_none());
    for _ in 0..2 {
        assert_eq!(replace(true), Ok(()));
        assert!(!repair.is_waiting() && stored_step(&repair) == Step::Moved);
        assert_eq!(repair.home.evidence().unwrap().unwrap().len(), 1);
    }
}
